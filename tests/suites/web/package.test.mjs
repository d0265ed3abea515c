// The package in Node: `node --test package.test.mjs`.
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { after, test } from 'node:test';
import { open as openMemory } from '../../../web/dist/memory-node.js';
import { destroy, open as openFiles } from '../../../web/dist/node.js';
import * as cases from './page/package-cases.js';
import { withTraps } from './page/traps.js';

const folder = mkdtempSync(path.join(tmpdir(), 'trilith-package-'));
after(() => {
  rmSync(folder, { recursive: true, force: true });
});
let count = 0;
const fresh = () => `store-${(count += 1)}`;
const inFiles = ({ name = fresh(), ...options } = {}) => openFiles(path.join(folder, name), options);

for (const [name, run] of Object.entries(cases)) {
  test(`memory: ${name}`, () => run({ open: ({ name = fresh(), ...options } = {}) => openMemory(name, options), isKept: false }));
  test(`files: ${name}`, () => run({ open: inFiles, isKept: true }));
}

test('a second store in the same directory is refused', async () => {
  const name = fresh();
  const store = await inFiles({ name });
  await assert.rejects(inFiles({ name }), { name: 'TrilithError', code: 'locked' });
  await store.close();
  await (await inFiles({ name })).close();
});

test('a Buffer is a prefix like any other, and stays as it is', async () => {
  const store = await openMemory('x');
  await Promise.all([store.put('a/1', 1), store.put('b/1', 1)]);
  const prefix = Buffer.from('a/');
  await store.clear({ prefix });
  assert.deepEqual([String(prefix), await store.getMany(['a/1', 'b/1'])], ['a/', [undefined, 1]]);
  await store.close();
});

test('destroy removes a store that is not open, even a damaged one, and no other file', async () => {
  const directory = path.join(folder, fresh());
  await destroy(directory);
  await (await openFiles(directory)).destroy();
  assert.equal(existsSync(directory), false);

  const store = await openFiles(directory);
  await store.put('key', 1);
  await assert.rejects(destroy(directory), { name: 'TrilithError', code: 'locked' });
  assert.equal(await store.get('key'), 1);
  await store.close();
  writeFileSync(path.join(directory, 'META'), 'damaged');
  await assert.rejects(openFiles(directory));
  mkdirSync(path.join(directory, 'archive'), { recursive: true });
  for (const name of ['notes.txt', 'archive/letter.txt']) writeFileSync(path.join(directory, name), 'mine');
  await destroy(directory);
  assert.deepEqual(readdirSync(directory, { recursive: true }).sort(), ['archive', path.join('archive', 'letter.txt'), 'notes.txt']);
});

test('destroy leaves alone a directory that only looks like a store, and a newer store of the same name', async () => {
  const directory = path.join(folder, fresh());
  mkdirSync(directory);
  for (const name of ['20240101.table', 'META']) writeFileSync(path.join(directory, name), 'mine');
  await destroy(directory);
  assert.deepEqual(readdirSync(directory).sort(), ['20240101.table', 'META']);

  const name = fresh();
  const old = await inFiles({ name });
  await old.destroy();
  const newer = await inFiles({ name });
  await newer.put('key', 1);
  await newer.close();
  await old.destroy();
  const again = await inFiles({ name });
  assert.equal(await again.get('key'), 1);
  await again.close();
});

test('an unknown storage names those that there are', async () => {
  await assert.rejects(openFiles('x', { storage: 'opfs' }), /"files", "memory"/);
  await assert.rejects(openFiles('x', { durability: 'sometimes' }), { code: 'invalid' });
  await assert.rejects(openFiles('', {}), { code: 'invalid' });
  await assert.rejects(openFiles(path.join(folder, 'x'), { wasm: path.join(folder, 'nothing') }), /options\.wasm/);
});

test('files are kept and memory is not', async () => {
  const [kept, gone] = [await inFiles(), await openMemory('x')];
  assert.deepEqual([await kept.persist(), await gone.persist()], [true, false]);
  await kept.close();
  await gone.close();
});

test('importing the package asks for nothing', async () => {
  const names = ['navigator', 'indexedDB', 'Worker', 'BroadcastChannel', 'document', 'window', 'fetch', 'WebAssembly'];
  const kept = new Map(names.map((name) => [name, Object.getOwnPropertyDescriptor(globalThis, name)]));
  const asked = [];
  for (const name of names) {
    Object.defineProperty(globalThis, name, { configurable: true, get: () => asked.push(name) && undefined });
  }
  try {
    for (const entry of ['index', 'inline', 'memory', 'worker', 'node']) await import(`../../../web/dist/${entry}.js?fresh`);
  } finally {
    for (const [name, descriptor] of kept) {
      if (descriptor) Object.defineProperty(globalThis, name, descriptor);
      else delete globalThis[name];
    }
  }
  assert.deepEqual(asked, []);
});

test("the root's manifest, which git installs use, is in step with the package's", () => {
  const [root, web] = ['../../../package.json', '../../../web/package.json'].map((file) => JSON.parse(readFileSync(new URL(file, import.meta.url))));
  // Fields of the build and of the registry's page. Any other, also a new one, can affect an app.
  const own = ['//', 'private', 'files', 'scripts', 'devDependencies', 'keywords', 'homepage', 'repository'];
  // As text, because the order of conditions in `exports` matters.
  const shared = (manifest) => Object.fromEntries(Object.entries(manifest).filter(([name]) => !own.includes(name)).map(([name, value]) => [name, JSON.stringify(value)]));
  assert.deepEqual(shared(root), shared(web));
});

test('what a worker imports does not lead back to what starts it', () => {
  const dist = new URL('../../../web/dist/', import.meta.url);
  const textOf = (url) => readFileSync(url, 'utf8');
  const importsOf = (url) =>
    [...textOf(url).matchAll(/(?:\bfrom|\bimport)\s*\(?\s*['"](\.[^'"]+)['"]/g)].map(([, found]) => new URL(found, url).href);
  const reachedFrom = (url, reached = new Set()) => {
    if (reached.has(url)) return reached;
    reached.add(url);
    for (const next of importsOf(new URL(url))) reachedFrom(next, reached);
    return reached;
  };
  const starters = readdirSync(dist, { recursive: true })
    .filter((name) => name.endsWith('.js') && name !== 'inline.js' && !name.startsWith('cjs'))
    .map((name) => new URL(name, dist))
    .flatMap((url) => [...textOf(url).matchAll(/new Worker\(new URL\('([^']+)'/g)].map(([, script]) => [url.href, new URL(script, url).href]));
  assert.equal(starters.length, 2);
  for (const [starter, worker] of starters) {
    const reached = reachedFrom(worker);
    assert.ok(reached.size > 10, 'the imports are found');
    assert.ok(!reached.has(starter), `${worker} leads to ${starter}`);
  }
});

test('an instance that traps is rebuilt from what was written', () =>
  withTraps(async (arm, made) => {
    const store = await inFiles({ durability: 'always' });
    for (let at = 0; at < 50; at++) await store.put(`key ${at}`, at);
    const watch = store.watch();
    await watch.ready;
    const snapshot = await store.snapshot();
    const instances = made.count;
    arm();
    const outcomes = await Promise.allSettled([store.put('under way', 1), store.put('too', 1)]);
    for (const { reason } of outcomes) assert.equal(reason?.code, 'unknown', String(reason));
    assert.equal(await store.get('key 7'), 7);
    assert.equal(made.count, instances + 1);
    assert.equal((await watch.next()).value.type, 'missed');
    await store.put('afterwards', 2);
    assert.deepEqual((await watch.next()).value, { type: 'put', key: 'afterwards', value: 2 });
    await assert.rejects(snapshot.get('key 7'), { code: 'lost', reason: 'owner' });
    assert.equal((await store.stats()).rebuilt, 1);
    for (let at = 0; at < 50; at++) assert.equal(await store.get(`key ${at}`), at);
    await store.close();
  }));

test('close settles when the instance traps meanwhile', () =>
  withTraps(async (arm) => {
    const name = fresh();
    const store = await inFiles({ name });
    await store.put('key', 1);
    arm();
    await assert.rejects(store.close(), { code: 'unknown' });
    const again = await inFiles({ name });
    assert.equal(await again.get('key'), 1);
    await again.close();
  }));

test('a store in memory does not outlive its instance, and says so', () =>
  withTraps(async (arm) => {
    const store = await openMemory('x');
    await store.put('key', 1);
    arm();
    await assert.rejects(store.put('key', 2), { code: 'unknown' });
    await assert.rejects(store.get('key'), { code: 'lost' });
    await store.close();
  }));
