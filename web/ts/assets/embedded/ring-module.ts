import { gzipped } from '../../wasm-ring/inlined.js';
import { inflate } from './unpack.js';

export const ringModule = (): Response => inflate(gzipped);
