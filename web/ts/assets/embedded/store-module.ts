import { gzipped } from '../../wasm/inlined.js';
import { inflate } from './unpack.js';

export const storeModule = (): Response => inflate(gzipped);
