import { Redis } from 'ioredis';
import { afterAll, expect, onTestFinished, test, vi } from 'vitest';
import { address, server } from './redis.js';

const redis = new Redis(address.url);
afterAll(() => redis.quit());

test('the server starts empty', async () => {
  expect(await redis.incr('visits')).toBe(1);
});

test('a session ends after an hour', async () => {
  await redis.set('session', 'Alex', 'EX', 3600);
  await server.advanceClock(59 * 60_000);
  expect(await redis.get('session')).toBe('Alex');
  await server.advanceClock(2 * 60_000);
  expect(await redis.get('session')).toBeNull();
});

test('keys also expire by fake timers', async () => {
  vi.useFakeTimers();
  onTestFinished(() => vi.useRealTimers());
  await server.call('SET', 'code', '1234', 'EX', 300);
  vi.advanceTimersByTime(301_000);
  expect(await server.call('GET', 'code')).toBeNull();
});
