// The stores that are measured, each with the same few calls. Writes are answered when they survive the tab, not a loss of
// power, wherever a store lets one choose.
import { BrowserLevel } from 'browser-level';
import { Dexie } from 'dexie';
import * as idbKeyval from 'idb-keyval';
import localforage from 'localforage';

const done = (request) =>
  new Promise((resolve, reject) => Object.assign(request, { onsuccess: () => resolve(request.result), onerror: () => reject(request.error) }));
const complete = (transaction) =>
  new Promise((resolve, reject) => Object.assign(transaction, { oncomplete: resolve, onabort: () => reject(transaction.error) }));

const trilith = (options) => async (name) => {
  const { open } = await import(/* @vite-ignore */ new URL('/published/index.js', location.href).href);
  const store = await open(name, { values: 'bytes', ...options });
  return {
    put: (key, value) => store.put(key, value),
    putMany: (pairs) => store.batch(pairs.map(([key, value]) => ({ type: 'put', key, value }))),
    get: (key) => store.get(key),
    all: async () => {
      const found = [];
      for await (const value of store.values()) found.push(value);
      return found;
    },
    close: () => store.close(),
  };
};

const indexedDb = async (name) => {
  const opening = indexedDB.open(name, 1);
  opening.onupgradeneeded = () => opening.result.createObjectStore('pairs');
  const database = await done(opening);
  const write = (pairs) => {
    const transaction = database.transaction('pairs', 'readwrite', { durability: 'relaxed' });
    const store = transaction.objectStore('pairs');
    for (const [key, value] of pairs) store.put(value, key);
    transaction.commit();
    return complete(transaction);
  };
  const read = (ask) => done(ask(database.transaction('pairs').objectStore('pairs')));
  return {
    put: (key, value) => write([[key, value]]),
    putMany: write,
    get: (key) => read((store) => store.get(key)),
    all: () => read((store) => store.getAll()),
    close: () => database.close(),
  };
};

const idbKeyvals = async (name) => {
  const store = idbKeyval.createStore(name, 'pairs');
  return {
    put: (key, value) => idbKeyval.set(key, value, store),
    putMany: (pairs) => idbKeyval.setMany(pairs, store),
    get: (key) => idbKeyval.get(key, store),
    all: () => idbKeyval.values(store),
    close: () => {},
  };
};

const localforages = async (name) => {
  const store = localforage.createInstance({ name });
  return {
    put: (key, value) => store.setItem(key, value),
    // It has no call for many.
    putMany: (pairs) => Promise.all(pairs.map(([key, value]) => store.setItem(key, value))),
    get: (key) => store.getItem(key),
    all: async () => {
      const found = [];
      await store.iterate((value) => void found.push(value));
      return found;
    },
    close: () => {},
  };
};

const dexie = async (name) => {
  const database = new Dexie(name, { chromeTransactionDurability: 'relaxed' });
  database.version(1).stores({ pairs: '' });
  await database.open();
  const { pairs } = database;
  return {
    put: (key, value) => pairs.put(value, key),
    putMany: (all) => pairs.bulkPut(all.map(([, value]) => value), all.map(([key]) => key)),
    get: (key) => pairs.get(key),
    all: () => pairs.toArray(),
    close: () => database.close(),
  };
};

const browserLevel = async (name) => {
  const database = new BrowserLevel(name, { valueEncoding: 'view' });
  await database.open();
  return {
    put: (key, value) => database.put(key, value),
    putMany: (pairs) => database.batch(pairs.map(([key, value]) => ({ type: 'put', key, value }))),
    get: (key) => database.get(key),
    all: () => database.values().all(),
    close: () => database.close(),
  };
};

const sqlite = async (name) => {
  const worker = new Worker('/speed/sqlite.worker.js', { type: 'module' });
  const waiting = new Map();
  let last = 0;
  worker.onmessage = ({ data: [id, error, answer] }) => {
    const { resolve, reject } = waiting.get(id);
    waiting.delete(id);
    if (error) reject(new Error(error));
    else resolve(answer);
  };
  const ask = (...call) =>
    new Promise((resolve, reject) => {
      waiting.set((last += 1), { resolve, reject });
      worker.postMessage([last, ...call]);
    });
  await ask('open', name);
  return {
    put: (key, value) => ask('put', key, value),
    putMany: (pairs) => ask('putMany', pairs),
    get: (key) => ask('get', key),
    all: () => ask('all'),
    close: async () => {
      await ask('close');
      worker.terminate();
    },
  };
};

export const stores = {
  'trilith, in the page': trilith({ worker: false }),
  'trilith, in a worker': trilith({}),
  IndexedDB: indexedDb,
  'idb-keyval': idbKeyvals,
  localforage: localforages,
  dexie,
  'browser-level': browserLevel,
  'sqlite-wasm': sqlite,
};
