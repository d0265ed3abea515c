// The package as one file, for pages that cannot fetch a second one: the wasm module lies in the script, and the store runs
// in the page, as a worker would be another file. `build/inline.mjs` makes dist/inline.js of this and all that it imports.
import { destroyer, opener, type Destroy, type Open } from './open.js';
import { page } from './platform/page.js';
import type { Platform } from './platform/platform.js';
import { gzipped } from './wasm/inlined.js';

export * from './api.js';

/** The module, as `fetch` would answer with it. */
const wasm = (): Response => {
  const bytes = Uint8Array.from(atob(gzipped), (char) => char.charCodeAt(0));
  const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream('gzip'));
  return new Response(stream, { headers: { 'content-type': 'application/wasm' } });
};

const platform: Platform = { ...page, wasm, worker: undefined };

/** Opens a store, creating it if it does not exist. */
export const open: Open = /* @__PURE__ */ opener(platform);

/** Deletes a store. The store must not be open. */
export const destroy: Destroy = /* @__PURE__ */ destroyer(platform);
