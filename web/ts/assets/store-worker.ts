/** Starts the worker of a store. Bundlers recognize this exact expression. */
export const storeWorker = (): Worker => new Worker(new URL('../worker.js', import.meta.url), { type: 'module', name: 'trilith' });
