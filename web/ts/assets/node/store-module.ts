import { storeModule as locate } from '../store-module.js';
import { readModule } from './read.js';

export const storeModule = (): Promise<Uint8Array> => readModule(locate, () => import('../../wasm/inlined.js'));
