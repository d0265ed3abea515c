import { redisModule as locate } from '../redis-module.js';
import { readModule } from './read.js';

export const redisModule = (): Promise<Uint8Array> => readModule(locate, () => import('../../wasm-redis/inlined.js'));
