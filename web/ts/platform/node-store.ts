// Node with the store's module. A program that has only a Redis server must not bundle that module.
import { storeModule } from '../assets/node/store-module.js';
import { SharedStoreBackend } from '../sharing/store.js';
import { node } from './node.js';
import type { StorePlatform } from './platform.js';

export const nodeStore: StorePlatform = { ...node, wasm: storeModule, shareStore: SharedStoreBackend.open };
