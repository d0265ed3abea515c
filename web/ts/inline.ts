// The package as one file, for pages that cannot fetch a second one: the wasm module lies in the script, and the store runs
// in the page, as a worker would be another file. `build/bundles.mjs` makes dist/inline.js of this and all that it imports.
import { storeModule } from './assets/embedded/store-module.js';
import { destroyer, opener, type Destroy, type Open } from './open.js';
import { origin } from './platform/origin.js';
import { page } from './platform/page.js';
import type { StorePlatform } from './platform/platform.js';

export * from './api.js';

const platform: StorePlatform = { ...page, ...origin, wasm: storeModule, worker: undefined };

/** Opens a store, creating it if it does not exist. */
export const open: Open = /* @__PURE__ */ opener(platform);

/** Deletes a store. The store must not be open. */
export const destroy: Destroy = /* @__PURE__ */ destroyer(platform);
