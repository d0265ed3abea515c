// A whole ring in one process, in Node.
import { node } from './platform/node.js';
import { ringOpener, type OpenRing, type ReplayRing } from './ring/open-ring.js';
import { ringWasmUrl } from './ring/wasm-url.js';

export * from './ring/api.js';

/** Starts a simulated cluster in this process. */
export const openRing: OpenRing = (options) => ringOpener((address) => node.read(address), ringWasmUrl).openRing(options);

/** Starts a simulated cluster and replays a script from `Ring.script()` to its end. */
export const replayRing: ReplayRing = (script, setup) =>
  ringOpener((address) => node.read(address), ringWasmUrl).replayRing(script, setup);
