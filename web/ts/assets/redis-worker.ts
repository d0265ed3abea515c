/** Starts the worker of a Redis server. Bundlers recognize this exact expression. */
export const redisWorker = (): Worker => new Worker(new URL('../redis-worker.js', import.meta.url), { type: 'module', name: 'trilith-redis' });
