import { gzipped } from '../../wasm-redis/inlined.js';
import { inflate } from './unpack.js';

export const redisModule = (): Response => inflate(gzipped);
