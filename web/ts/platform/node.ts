// Node, and whatever has its modules.
import { existsSync, readFileSync, realpathSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { destroyDirectory } from '../host/node-destroy.js';
import { NodeFiles } from '../host/node-fs.js';
import type { Platform } from './platform.js';

/** Resolves the symbolic links in an absolute path whose end may not exist yet. */
const realPathOf = (path: string): string => {
  if (existsSync(path)) return realpathSync.native(path);
  return dirname(path) === path ? path : join(realPathOf(dirname(path)), basename(path));
};

export const node: Omit<Platform, 'wasm'> = {
  defaultStorage: () => 'files',
  storages: ['files', 'memory'],
  files: ({ name }, ownership) => new NodeFiles(name, ownership),
  resolve: (name) => resolve(name),
  canonicalize: (name) => realPathOf(resolve(name)),
  destroy: ({ name }) => destroyDirectory(name),
  read: async (address) => {
    const url = address instanceof URL ? address : /^[a-z]{2,}:/.test(address) ? new URL(address) : undefined;
    return url && url.protocol !== 'file:' ? fetch(url) : readFileSync(url ?? address);
  },
  persist: () => Promise.resolve(true),
  worker: undefined,
};
