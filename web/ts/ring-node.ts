// A whole ring in one process, in Node.
import { ringModule } from './assets/node/ring-module.js';
import type { ModuleLoader } from './engine/module.js';
import { node } from './platform/node.js';
import { ringOpener, type OpenRing, type ReplayRing } from './ring/open-ring.js';

export * from './ring/api.js';

const loader: ModuleLoader = { wasm: ringModule, read: node.read };

/** Starts a simulated cluster in this process. */
export const openRing: OpenRing = (options) => ringOpener(loader).openRing(options);

/** Starts a simulated cluster and replays a script from `Ring.script()` to its end. */
export const replayRing: ReplayRing = (script, setup) => ringOpener(loader).replayRing(script, setup);
