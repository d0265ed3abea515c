// What a page has, whether or not this package's files lie beside it.
import { readUrl } from '../engine/module.js';
import { OpfsFiles } from '../host/opfs.js';
import type { Platform } from './platform.js';

export const page: Omit<Platform, 'wasm' | 'worker'> = {
  defaultStorage: () => {
    try {
      return typeof indexedDB === 'undefined' ? 'memory' : 'indexeddb';
    } catch {
      // There is one, and this page may not use it: opening says so.
      return 'indexeddb';
    }
  },
  storages: ['indexeddb', 'opfs', 'memory'],
  files: ({ name }, ownership) => new OpfsFiles(name, ownership),
  resolve: (name) => name,
  read: readUrl,
};
