// A browser's page or worker with this package's files beside it. It starts no worker: what the worker itself imports must
// not lead back to what starts it, or bundlers that follow `new Worker` go round in circles.
import { storeModule } from '../assets/store-module.js';
import { page } from './page.js';
import type { Platform } from './platform.js';

export const realm: Platform = { ...page, wasm: storeModule, worker: undefined };
