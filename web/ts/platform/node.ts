// Node, and whatever has its modules.
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { destroyDirectory } from '../host/node-destroy.js';
import { NodeFiles } from '../host/node-fs.js';
import type { StorePlatform } from './platform.js';

export const node: Omit<StorePlatform, 'wasm'> = {
  defaultStorage: () => 'files',
  storages: ['files', 'memory'],
  files: ({ name }, ownership) => new NodeFiles(name, ownership),
  resolve: (name) => resolve(name),
  destroy: ({ name }) => destroyDirectory(name),
  read: async (address) => {
    const url = address instanceof URL ? address : /^[a-z]{2,}:/.test(address) ? new URL(address) : undefined;
    return url && url.protocol !== 'file:' ? fetch(url) : readFileSync(url ?? address);
  },
  persist: () => Promise.resolve(true),
  worker: undefined,
};
