// Stores in memory, for tests and caches: no worker and no storage.
import { destroyer, opener, type Destroy, type Open } from './open.js';
import { realm } from './platform/realm.js';
import type { Platform } from './platform/platform.js';

export * from './api.js';

const platform: Platform = { ...realm, defaultStorage: () => 'memory', storages: ['memory'] };

/** Opens a store that is gone when it is closed. */
export const open: Open = /* @__PURE__ */ opener(platform);

/** Does nothing: a store in memory is gone once it is closed. */
export const destroy: Destroy = /* @__PURE__ */ destroyer(platform);
