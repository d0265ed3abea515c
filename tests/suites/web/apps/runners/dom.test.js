/**
 * @jest-environment jsdom
 * @vitest-environment jsdom
 */
import { open } from 'trilith';
import { Redis } from 'trilith/ioredis';
import { createServer } from 'trilith/redis';
import { openRing } from 'trilith/ring';
import { timers } from './timers.js';

afterEach(() => timers.useRealTimers());

test.each([false, true])('a store works in jsdom, with fake timers: %s', async (isFake) => {
  if (isFake) timers.useFakeTimers();
  expect(document.body).toBeDefined();
  const store = await open('dom', { memoryBytes: 1 << 20 });
  for (let index = 0; index < 100; index++) await store.put(`key ${index}`, 'é'.repeat(25_000));
  await store.put(Buffer.from('trip'), { seen: new Set(['Rome']), bytes: new Uint8Array([1]) });
  expect(await store.get('trip')).toEqual({ seen: new Set(['Rome']), bytes: new Uint8Array([1]) });
  await store.destroy();
});

test('the servers work in jsdom', async () => {
  const [server, ring] = [await createServer(), await openRing({ nodes: 3 })];
  await ring.put('key', 'value');
  expect([await server.call('ECHO', 'é'), await new Redis().echo('é'), await ring.get('key')]).toEqual(['é', 'é', 'value']);
  ring.close();
  await server.close();
});
