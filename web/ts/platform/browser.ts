// Browsers, and whatever is like them.
import { storeWorker } from '../assets/store-worker.js';
import type { Platform } from './platform.js';
import { realm } from './realm.js';

export const browser: Platform = { ...realm, worker: storeWorker };
