import { timers } from './timers.js';

test('fake timers may be installed before the package is loaded', async () => {
  timers.useFakeTimers();
  const { open } = await import('trilith/memory');
  const { createServer } = await import('trilith/redis');
  const [store, server] = [await open('early', { memoryBytes: 1 << 20 }), await createServer()];
  for (let index = 0; index < 100; index++) await store.put(`key ${index}`, 'v'.repeat(50_000));
  expect(await server.call('BLPOP', 'list', 0.01)).toBeNull();
  await Promise.all([store.close(), server.close()]);
});
