// A whole ring in one process.
import { ringModule } from './assets/ring-module.js';
import { readUrl, type ModuleLoader } from './engine/module.js';
import { ringOpener, type OpenRing, type ReplayRing } from './ring/open-ring.js';

export * from './ring/api.js';

// Not a platform: bundlers would add the store's worker and module to a program that has only a ring.
const loader: ModuleLoader = { wasm: ringModule, read: readUrl };

/** Starts a simulated cluster in this process. */
export const openRing: OpenRing = (options) => ringOpener(loader).openRing(options);

/** Starts a simulated cluster and replays a script from `Ring.script()` to its end. */
export const replayRing: ReplayRing = (script, setup) => ringOpener(loader).replayRing(script, setup);
