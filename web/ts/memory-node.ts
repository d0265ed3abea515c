// Stores in memory, in Node.
import { destroyer, opener, type Destroy, type Open } from './open.js';
import { nodeStore } from './platform/node-store.js';
import type { StorePlatform } from './platform/platform.js';

export * from './api.js';

const platform: StorePlatform = { ...nodeStore, defaultStorage: () => 'memory', storages: ['memory'] };

/** Opens a new in-memory store. Its data is discarded when it is closed. */
export const open: Open = /* @__PURE__ */ opener(platform);

/** Does nothing, because in-memory stores are not persisted. Provided for parity with the main entry point. */
export const destroy: Destroy = /* @__PURE__ */ destroyer(platform);
