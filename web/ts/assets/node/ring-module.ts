import { ringModule as locate } from '../ring-module.js';
import { readModule } from './read.js';

export const ringModule = (): Promise<Uint8Array> => readModule(locate, () => import('../../wasm-ring/inlined.js'));
