// The package in a browser, and by default. Importing it touches nothing: it can be rendered on a server.
//
// The TypeScript in web/ts is compiled to web/dist, folder for folder; web/dist/wasm is the module that the Rust in web/src
// becomes. Entries lie at the top (index, node, worker, memory); `store` is what programs see, `engine` the wasm instance,
// `host` what it keeps files by, `remote` calls through messages, `tabs` who owns a store, `platform` what differs between a
// browser and Node. `open.ts` puts them together.
import { destroyer, opener, type Destroy, type Open } from './open.js';
import { browser } from './platform/browser.js';

export * from './api.js';

/** Opens a store, creating it if it does not exist. */
export const open: Open = /* @__PURE__ */ opener(browser);

/** Deletes a store. The store must not be open. */
export const destroy: Destroy = /* @__PURE__ */ destroyer(browser);
