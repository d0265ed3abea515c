// Browsers, and whatever is like them.
import { storeWorker } from '../assets/store-worker.js';
import { origin } from './origin.js';
import type { StorePlatform } from './platform.js';
import { realm } from './realm.js';

export const browser: StorePlatform = { ...realm, ...origin, worker: storeWorker };
