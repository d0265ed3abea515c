// What released versions of the package have written, `tests/fixtures/VERSION/`: today's package opens it, and all of it is there.
import assert from 'node:assert/strict';
import { mkdtemp, readFile, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { run } from './apps/app.mjs';
import { withBrowser } from './harness.mjs';
import { shapesIn } from './page/value-kinds.js';

const FIXTURES = fileURLToPath(new URL('../../fixtures/', import.meta.url));

const allOf = async (walk) => {
  const found = [];
  for await (const one of walk) found.push(one);
  return found;
};
const latin1 = (bytes) => Buffer.from(bytes).toString('latin1');

/** Pairs of JSON have a deadline behind them; 0 is never. */
const isStillThere = ([, , deadline]) => !deadline || deadline > Date.now();

/** Opens each of a version's stores in its way. */
const readers = {
  json: async (folder) => {
    const { open } = await import('../../../web/dist/node.js');
    const store = await open(folder);
    const pairs = await allOf(store.scan());
    for (const pair of pairs) pair.push(await store.deadline(pair[0]));
    assert.equal(await store.size(), pairs.length);
    await store.close();
    return pairs;
  },
  bytes: async (folder) => {
    const { open } = await import('../../../web/dist/node.js');
    const store = await open(folder, { keys: 'bytes', values: 'bytes' });
    const pairs = await allOf(store.scan());
    await store.close();
    return pairs.map((pair) => pair.map(latin1));
  },
  kinds: async (folder) => {
    const { open } = await import('../../../web/dist/node.js');
    const store = await open(folder);
    const pairs = await shapesIn(store);
    await store.close();
    return pairs;
  },
  level: async (folder) => {
    const { TrilithLevel } = await import('../../../web/dist/level-node.js');
    const db = new TrilithLevel(folder, { valueEncoding: 'json' });
    const pairs = await db.iterator().all();
    assert.deepEqual(await db.sublevel('part', { valueEncoding: 'json' }).get('key'), ['of', 'a part']);
    await db.close();
    return pairs;
  },
  keyv: async (folder) => {
    const { KeyvTrilith } = await import('../../../web/dist/keyv-node.js');
    const store = new KeyvTrilith(folder);
    store.namespace = 'cache';
    const pairs = await allOf(store.iterator());
    await store.disconnect();
    return pairs;
  },
};

const versions = async () => {
  const entries = await readdir(FIXTURES, { withFileTypes: true });
  const found = entries.filter((entry) => entry.isDirectory()).map(({ name }) => name);
  assert.ok(found.length > 0);
  return found;
};

export const stores_of_released_versions_have_every_key = async () => {
  for (const name of await versions()) {
    const folder = await mkdtemp(path.join(tmpdir(), 'trilith-released-'));
    try {
      await run(folder, 'tar', '-xJf', path.join(FIXTURES, name, 'npm.tar.xz'));
      const held = JSON.parse(await readFile(path.join(FIXTURES, name, 'npm.json'), 'utf8'));
      for (const [store, pairs] of Object.entries(held)) {
        const [read, expected] = [readers[store], pairs.filter(isStillThere)];
        // The second time today's package has written to it.
        for (const _ of [1, 2]) assert.deepEqual(await read(path.join(folder, 'npm', store)), expected, `${name}, ${store}`);
      }
    } finally {
      await rm(folder, { recursive: true });
    }
  }
};

/** Runs in the page: puts the rows where the released version had them, and opens the store. */
const openInPage = async (databases) => {
  const done = (request) => new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });
  const bytes = (value) => {
    if (value?.zeros !== undefined) return new Uint8Array(value.zeros);
    return value?.base64 === undefined ? value : Uint8Array.from(atob(value.base64), (char) => char.charCodeAt(0));
  };
  for (const { name, version, stores } of databases) {
    const opening = indexedDB.open(name, version);
    opening.onupgradeneeded = () => {
      for (const store of Object.keys(stores)) opening.result.createObjectStore(store);
    };
    const database = await done(opening);
    const transaction = database.transaction(Object.keys(stores), 'readwrite');
    const puts = Object.entries(stores).flatMap(([store, rows]) =>
      rows.map(([key, value]) => done(transaction.objectStore(store).put(bytes(value), key))));
    await Promise.all(puts);
    database.close();
  }
  const { open } = await import('/web/dist/index.js');
  const rounds = [];
  // The second time today's package has written to it.
  for (const _ of [1, 2]) {
    const store = await open('people');
    const pairs = [];
    for await (const [key, value] of store.scan()) pairs.push([key, value, await store.deadline(key)]);
    await store.close();
    rounds.push(pairs);
  }
  const { shapesIn } = await import('/page/value-kinds.js');
  const other = await open('kinds');
  const kinds = await shapesIn(other);
  await other.close();
  return { rounds, kinds };
};

export const stores_that_pages_of_released_versions_kept_have_every_key = async () => {
  for (const version of await versions()) {
    const { databases, held, kinds = [] } = JSON.parse(await readFile(path.join(FIXTURES, version, 'page.json'), 'utf8'));
    assert.ok(held.length > 50);
    const found = await withBrowser(async (browser) => (await browser.tab()).evaluate(openInPage, databases));
    assert.deepEqual(found, { rounds: [held, held], kinds }, version);
  }
};
