// A store or a Redis server behind one interface, in a page and in Node.

export const handleOf = async (kind, dist, name, options) => {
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
