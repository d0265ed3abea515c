import { mkdtempSync } from 'node:fs';
import { Keyv } from 'keyv';
import { isTrilithError, open, TrilithError } from 'trilith';
import { KeyvTrilith } from 'trilith/keyv';
import { TrilithLevel } from 'trilith/level';
import { createServer, TrilithError as ServerError } from 'trilith/redis';
import { openRing } from 'trilith/ring';
import { timers } from './timers.js';

afterEach(() => timers.useRealTimers());

test.each([{}, { durability: 'always' }, { storage: 'memory' }])('a store with %j flushes under fake timers', async (options) => {
  timers.useFakeTimers();
  const store = await open(mkdtempSync('store-'), { ...options, memoryBytes: 4 << 20 });
  for (let index = 0; index < 100; index++) await store.put(`key ${index}`, 'v'.repeat(50_000));
  await store.put(Buffer.from('bytes'), { list: [1], bytes: new Uint8Array([2]) }, { ttl: 1000 });
  expect(await store.get('bytes')).toStrictEqual({ list: [1], bytes: new Uint8Array([2]) });
  timers.advanceTimersByTime(1001);
  expect(await store.size()).toBe(100);
  await store.destroy();
  expect(timers.getTimerCount()).toBe(0);
});

test('the entry points share their error class', async () => {
  const error = await open('').catch((reason) => reason);
  expect([isTrilithError(error, 'invalid'), error instanceof TrilithError, ServerError === TrilithError]).toEqual([true, true, true]);
});

test('the adapters and the ring work under fake timers', async () => {
  timers.useFakeTimers();
  const cache = new Keyv({ store: new KeyvTrilith(mkdtempSync('keyv-')) });
  const level = new TrilithLevel(mkdtempSync('level-'));
  await level.open();
  const ring = await openRing({ nodes: 3 });
  await Promise.all([cache.set('key', 'a'), level.put('key', 'b'), ring.put('key', 'c')]);
  expect([await cache.get('key'), await level.get('key'), await ring.get('key')]).toEqual(['a', 'b', 'c']);
  await Promise.all([cache.disconnect(), level.close(), ring.close()]);
});

test('a server in a directory follows a fake clock while it writes', async () => {
  timers.useFakeTimers();
  const server = await createServer(mkdtempSync('server-'), { durability: 'always' });
  const blocked = server.connect().call('BLPOP', 'list', 3600);
  for (let count = 1; count <= 20; count++) {
    const reply = server.call('INCR', 'count');
    await timers.advanceTimersByTimeAsync(600_000);
    expect(await reply).toBe(count);
  }
  expect(await blocked).toBeNull();
  await server.close();
});
