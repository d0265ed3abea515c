// Stores and servers that are open several times in one process, and handles in Vue's state: `node --test sharing.test.mjs`.
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { after, test } from 'node:test';
import { Keyv } from 'keyv';
import { reactive, ref } from 'vue';
import { KeyvTrilith } from '../../../web/dist/keyv-node.js';
import { TrilithLevel } from '../../../web/dist/level-node.js';
import { destroy, open, TrilithError } from '../../../web/dist/node.js';
import { createServer } from '../../../web/dist/redis-node.js';
import { openRing } from '../../../web/dist/ring-node.js';
import { withTraps } from './page/traps.js';

/** The CommonJS build is a second copy of the package. */
const require = createRequire(import.meta.url);
const copy = { ...require('../../../web/dist/cjs/node.js'), createServer: require('../../../web/dist/cjs/redis-node.js').createServer };

const SHARED = { shared: true };
const folder = mkdtempSync(path.join(tmpdir(), 'trilith-sharing-'));
after(() => rmSync(folder, { recursive: true, force: true }));
let count = 0;
const fresh = () => path.join(folder, `store-${(count += 1)}`);

test('two copies of the package share a store until the last closes it', async () => {
  const name = fresh();
  const [first, second] = await Promise.all([open(name, SHARED), copy.open(name, { ...SHARED, values: 'string', durability: 'always' })]);
  assert.notEqual(copy.TrilithError, TrilithError);
  const watch = second.watch();
  await watch.ready;
  const pending = first.put('key', [1]);
  await first.close();
  await pending;
  assert.deepEqual((await watch.next()).value, { type: 'put', key: 'key', value: '[1]' });
  await assert.rejects(first.get('key'), { code: 'closed' });
  await assert.rejects(second.import(new Uint8Array(20)), copy.TrilithError);
  await assert.rejects(first.destroy(), { code: 'locked' });
  await second.put('key', '[2]');
  await second.close();
  const alone = await open(name);
  assert.deepEqual(await alone.get('key'), [2]);
  await alone.destroy();
});

test('a store is shared only if every caller asks, and the error names the option', async () => {
  for (const [one, other] of [[{}, {}], [SHARED, {}], [{}, SHARED]]) {
    const name = fresh();
    const store = await open(name, one);
    await assert.rejects(open(name, other), { code: 'locked', message: /shared: true/ });
    await store.close();
    await (await open(name, other)).close();
  }
});

test('every path of a directory leads to the same store', async () => {
  const [real, link] = [fresh(), fresh()];
  mkdirSync(real);
  symlinkSync(real, link);
  const stores = await Promise.all([`${link}/new`, `${real}/new/`, path.relative('.', `${real}/new`)].map((name) => open(name, SHARED)));
  await stores[0].put('key', 1);
  assert.deepEqual(await Promise.all(stores.map((store) => store.get('key'))), [1, 1, 1]);
  for (const store of stores) await store.close();
});

test('opening a store while its last user closes it waits, and keeps all writes', async () => {
  const name = fresh();
  let store = await open(name, SHARED);
  for (let round = 0; round < 10; round++) [, , store] = await Promise.all([store.put(`key ${round}`, round), store.close(), open(name, SHARED)]);
  assert.equal(await store.size(), 10);
  await store.close();
});

test('a deleted store is not shared, and its handles leave its successor alone', async () => {
  const name = fresh();
  const old = [await open(name, SHARED), await open(name, SHARED)];
  await old[0].put('key', 'old');
  rmSync(name, { recursive: true });
  const next = await open(name, SHARED);
  assert.equal(await next.get('key'), undefined);
  await next.put('key', 'new');
  await assert.rejects(old[0].get('key'), { code: 'lost' });
  await next.close();
  for (const store of old) await store.destroy();
  const again = await open(name);
  assert.equal(await again.get('key'), 'new');
  await again.close();
  await destroy(name);
});

test('stores in memory are shared by name on request, but not after a panic', () =>
  withTraps(async (arm) => {
    const inMemory = (options) => open('memory', { storage: 'memory', ...options });
    const [first, second, separate] = [await inMemory(SHARED), await inMemory(SHARED), await inMemory()];
    await first.put('key', 1);
    assert.deepEqual([await second.get('key'), await separate.get('key')], [1, undefined]);
    arm();
    await assert.rejects(first.put('key', 2), { code: 'unknown' });
    const next = await inMemory(SHARED);
    assert.equal(await next.get('key'), undefined);
    for (const store of [first, second, separate, next]) await store.close();
  }));

test('Keyv namespaces share a name by themselves', async () => {
  const name = fresh();
  const [users, posts] = ['users', 'posts'].map((namespace) => new Keyv({ store: new KeyvTrilith(name), namespace }));
  assert.deepEqual([await users.set('key', 1), await posts.set('key', 2), await users.get('key')], [true, true, 1]);
  await users.disconnect();
  assert.equal(await posts.get('key'), 2);
  await posts.disconnect();
  await destroy(name);
});

test('servers share their data and ports until the last closes', async () => {
  const name = fresh();
  const [first, second] = await Promise.all([createServer(name, SHARED), copy.createServer(name, SHARED)]);
  const address = await first.listen();
  const popped = second.connect().call('BLPOP', 'list', 0);
  await assert.rejects(createServer(name), { code: 'locked', message: /shared: true/ });
  await assert.rejects(createServer(name, { ...SHARED, durability: 'always' }), /already open with durability "everysec"/);
  await assert.rejects(open(name, SHARED), { code: 'locked' });
  await first.call('RPUSH', 'list', 'a', 'b');
  await first.close();
  assert.deepEqual([await popped, await second.listen(address.port)], [['list', 'a'], address]);
  await second.close();
  const alone = await createServer(name);
  assert.deepEqual(await alone.call('LRANGE', 'list', 0, -1), ['b']);
  await alone.close();
});

test('SHUTDOWN closes every handle of a server, and servers without a name are never shared', async () => {
  const name = fresh();
  const servers = [await createServer(name, SHARED), await createServer(name, SHARED)];
  await servers[0].call('SHUTDOWN').catch(() => {});
  const next = await createServer(name, SHARED);
  assert.equal(await next.call('PING'), 'PONG');
  await Promise.all([next.close(), ...servers.map((server) => server.closed)]);
  const unnamed = [await createServer(undefined, SHARED), await createServer(undefined, SHARED)];
  assert.deepEqual(await Promise.all(unnamed.map((server) => server.call('INCR', 'count'))), [1, 1]);
  for (const server of unnamed) await server.close();
});

test("handles work in Vue's state", async () => {
  const store = ref(await open(fresh()));
  await store.value.put('key', reactive({ list: [1] }));
  const server = await createServer();
  const state = reactive({
    snapshot: await store.value.snapshot(),
    watch: store.value.watch(),
    scan: store.value.scan(),
    exported: store.value.export(),
    keyv: new KeyvTrilith(store.value),
    level: new TrilithLevel(fresh()),
    ring: await openRing(),
    server,
    connection: server.connect(),
  });
  await state.keyv.set('other', 2);
  assert.deepEqual([await state.snapshot.get('key'), (await state.scan.next()).value[0], (await state.watch.next()).value.value], [{ list: [1] }, 'key', 2]);
  assert.ok((await new Response(state.exported.stream()).arrayBuffer()).byteLength > 0);
  await Promise.all([state.level.put('key', 'value'), state.ring.put('key', 'value'), state.server.call('PING'), state.connection.call('PING')]);
  await Promise.all([store.value.close(), state.level.close(), state.ring.close(), state.server.close()]);
});
