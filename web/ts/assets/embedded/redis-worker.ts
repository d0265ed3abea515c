import { gzipped } from '../../wasm-redis/inlined.js';
import { script } from '../../wasm-redis/worker-script.js';
import { startWorker } from './unpack.js';

export const redisWorker = (): Worker => startWorker('trilith-redis', script, gzipped);
