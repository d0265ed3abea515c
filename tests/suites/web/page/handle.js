// A store or a Redis server behind one interface, in a page and in Node.

const SETTLE_MS = 300;

/** A new store goes on writing its reserve, and Chromium hangs a worker whose file is deleted just as it is closed. */
const untilFilesSettle = async () => {
  for (let before, usage; (usage = (await navigator.storage.estimate()).usage) !== before; before = usage) {
    await new Promise((resolve) => setTimeout(resolve, SETTLE_MS));
  }
};

export const handleOf = async (kind, dist, name, options) => {
  const handle = await open(kind, dist, name, options);
  if (options?.storage === 'opfs') await untilFilesSettle();
  return handle;
};

const open = async (kind, dist, name, options) => {
  const suffix = typeof process === 'undefined' ? { store: 'index', server: 'redis' } : { store: 'node', server: 'redis-node' };
  const module = await import(`${dist}/${suffix[kind]}.js`);
  if (kind === 'store') {
    const store = await module.open(name, options);
    const keys = async () => {
      const all = [];
      for await (const key of store.keys()) all.push(key);
      return all;
    };
    return { inner: store, put: (key, value = '1') => store.put(key, value), get: (key) => store.get(key), keys, close: () => store.close() };
  }
  const server = await module.createServer(name, options);
  return {
    inner: server,
    put: (key, value = '1') => server.call('SET', key, value).then(() => {}),
    get: (key) => server.call('GET', key),
    keys: async () => (await server.call('KEYS', '*')).sort(),
    close: () => server.close(),
  };
};

/** The result, "ok" if there is none, or the code and reason of the error. */
export const outcomeOf = (promise) => promise.then((result) => result ?? 'ok', ({ code, reason }) => `${code} ${reason}`);
