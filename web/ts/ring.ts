// A whole ring in one process.
import { browser } from './platform/browser.js';
import { ringOpener, type OpenRing, type ReplayRing } from './ring/open-ring.js';
import { ringWasmUrl } from './ring/wasm-url.js';

export * from './ring/api.js';

/** Starts a simulated cluster in this process. */
export const openRing: OpenRing = (options) => ringOpener((address) => browser.read(address), ringWasmUrl).openRing(options);

/** Starts a simulated cluster and replays a script from `Ring.script()` to its end. */
export const replayRing: ReplayRing = (script, setup) =>
  ringOpener((address) => browser.read(address), ringWasmUrl).replayRing(script, setup);
