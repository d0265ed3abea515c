// The package in Node: stores lie in directories.
import { destroyer, opener, type Destroy, type Open } from './open.js';
import { nodeStore } from './platform/node-store.js';

export * from './api.js';

/** Opens a store, creating it if it does not exist. */
export const open: Open = /* @__PURE__ */ opener(nodeStore);

/** Deletes a store. The store must not be open. */
export const destroy: Destroy = /* @__PURE__ */ destroyer(nodeStore);
