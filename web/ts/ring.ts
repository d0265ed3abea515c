// A whole ring in one process.
import { ringOpener, type OpenRing, type ReplayRing } from './ring/open-ring.js';
import { ringWasmUrl } from './ring/wasm-url.js';

export * from './ring/api.js';

// Not the platform's `read`: bundlers would add the store's worker and module to a program that has only a ring.
const read = (address: string | URL): Promise<Response> => fetch(address);

/** Starts a simulated cluster in this process. */
export const openRing: OpenRing = (options) => ringOpener(read, ringWasmUrl).openRing(options);

/** Starts a simulated cluster and replays a script from `Ring.script()` to its end. */
export const replayRing: ReplayRing = (script, setup) => ringOpener(read, ringWasmUrl).replayRing(script, setup);
