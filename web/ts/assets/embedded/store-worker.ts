import { gzipped } from '../../wasm/inlined.js';
import { script } from '../../wasm/worker-script.js';
import { startWorker } from './unpack.js';

export const storeWorker = (): Worker => startWorker('trilith', script, gzipped);
