// A Redis server in a browser.
import { redisWorker } from './assets/redis-worker.js';
import { create } from './redis/create.js';
import type { CreateServer } from './redis/options.js';
import { realm } from './redis/realm.js';
import { openBackend } from './redis/remote/open.js';

export * from './redis/api.js';

/** Starts a server, with its data in the store `name`, or without a name in memory. Tabs share the server of a name. */
export const createServer: CreateServer = (name, options = {}) => create({ ...realm, worker: redisWorker }, name, options, openBackend);
