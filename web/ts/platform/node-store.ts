// Node with the store's module. A program that has only a Redis server must not bundle that module.
import { storeModule } from '../assets/node/store-module.js';
import { node } from './node.js';
import type { Platform } from './platform.js';

export const nodeStore: Platform = { ...node, wasm: storeModule };
