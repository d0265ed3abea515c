// How the WAL is laid out in IndexedDB: small writes are stored as fragments, which are merged into rows.
import init, { Store } from '/web/dist/wasm/trilith.js';
import { bytes, operations, text } from './flat.js';
import { check, equal } from './assert.js';

const ROW_CLOSED_BYTES = 16 << 10;
const FRAGMENT_CLOSED_BYTES = 1 << 10;

const fresh = () => `rows ${Math.random()}`;
const open = async (name, options = {}) => {
  await init();
  return Store.open({ storage: { indexedDB: name }, ...options });
};
const valueOf = (at) => `${at} `.padEnd(100, 'v');
const putEach = async (store, from, to) => {
  for (let at = from; at < to; at++) await store.put(bytes(`key ${at}`), bytes(valueOf(at)));
};

const resultOf = (request) =>
  new Promise((resolve, reject) => Object.assign(request, { onsuccess: () => resolve(request.result), onerror: () => reject(request.error) }));

/** Calls `use` with the object store of rows and the file number of the only WAL segment, and commits. */
const withSegment = async (name, use) => {
  const database = await resultOf(indexedDB.open(name));
  const transaction = database.transaction(['objects', 'rows'], 'readwrite');
  const committed = new Promise((resolve, reject) => Object.assign(transaction, { oncomplete: resolve, onabort: reject }));
  const segments = await resultOf(transaction.objectStore('objects').getAll(IDBKeyRange.bound('segment/', 'segment0')));
  equal(segments.length, 1, 'segments');
  const result = await use(transaction.objectStore('rows'), segments[0][0]);
  await committed;
  database.close();
  return result;
};

/** The rows of the segment, which must be contiguous. */
const rowsOf = (name) =>
  withSegment(name, async (store, file) => {
    const range = IDBKeyRange.bound([file, 0], [file, []]);
    const [keys, rows] = await Promise.all([resultOf(store.getAllKeys(range)), resultOf(store.getAll(range))]);
    let end = 0;
    for (const [at, [, start]] of keys.entries()) {
      equal(start, end, `start of row ${at}`);
      end += rows[at].length;
    }
    return rows;
  });

const lengthOf = (rows) => rows.reduce((sum, row) => sum + row.length, 0);

/** Checks that only the end of the segment is fragmented. */
const checkMerged = async (name) => {
  const rows = await rowsOf(name);
  const fragments = rows.slice(rows.findIndex((row) => row.length < ROW_CLOSED_BYTES));
  check(rows.length > fragments.length, 'no row was closed');
  check(fragments.length === 1 || lengthOf(fragments) < ROW_CLOSED_BYTES, `row lengths: ${rows.map((row) => row.length)}`);
};

const checkKeys = async (name, count) => {
  const store = await open(name);
  equal(await store.count(undefined, undefined), count);
  for (let at = 0; at < count; at++) equal(text(await store.get(bytes(`key ${at}`))), valueOf(at));
  equal((await store.verify()).problems, []);
  await store.close();
};

export const a_small_write_does_not_rewrite_the_open_row = async () => {
  const count = 400;
  const name = fresh();
  const store = await open(name);
  const { put } = IDBObjectStore.prototype;
  const lengths = [];
  IDBObjectStore.prototype.put = function (value, key) {
    if (this.name === 'rows') lengths.push(value.length);
    return put.call(this, value, key);
  };
  try {
    await putEach(store, 0, count);
  } finally {
    IDBObjectStore.prototype.put = put;
  }
  await store.close();
  // The mean would include the files that reserve space.
  const median = lengths.sort((a, b) => a - b)[lengths.length >> 1];
  check(median < FRAGMENT_CLOSED_BYTES, `${median} bytes per put`);
  await checkMerged(name);
  await checkKeys(name, count);
  return `${median} bytes per put`;
};

export const larger_writes_are_not_fragmented = async () => {
  const name = fresh();
  const store = await open(name);
  for (let from = 0; from < 90; from += 30) {
    await store.write(operations(Array.from({ length: 30 }, (_, at) => ['put', `key ${from + at}`, valueOf(from + at)])));
  }
  store.abandon();
  equal((await rowsOf(name)).length, 1, 'rows');
  await checkKeys(name, 90);
};

export const fragments_of_earlier_sessions_are_merged = async () => {
  const name = fresh();
  for (let from = 0; from < 300; from += 30) {
    const store = await open(name);
    await putEach(store, from, from + 30);
    await store.close();
  }
  await checkMerged(name);
  await checkKeys(name, 300);
};

export const a_torn_tail_after_fragments_is_cut = async () => {
  const name = fresh();
  const store = await open(name);
  await putEach(store, 0, 40);
  store.abandon();
  const rows = await rowsOf(name);
  check(rows.length > 2, 'there are no fragments');
  await withSegment(name, (store, file) => void store.put(Uint8Array.of(1, 2, 3), [file, lengthOf(rows)]));
  const again = await open(name);
  await putEach(again, 40, 200);
  await again.close();
  await checkMerged(name);
  await checkKeys(name, 200);
};

export const a_merge_can_be_repeated_after_a_failed_transaction = async () => {
  const name = fresh();
  const store = await open(name);
  const { delete: remove } = IDBObjectStore.prototype;
  let failed = 0;
  IDBObjectStore.prototype.delete = function (range) {
    if (this.name === 'rows' && failed++ === 0) throw new DOMException('from the test', 'UnknownError');
    return remove.call(this, range);
  };
  try {
    await putEach(store, 0, 200);
  } finally {
    IDBObjectStore.prototype.delete = remove;
  }
  await store.close();
  check(failed > 1, 'no merge was repeated');
  await checkMerged(name);
  await checkKeys(name, 200);
};
