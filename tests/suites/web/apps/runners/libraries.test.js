// Code as it is written for a real Redis. Only the test runner's configuration mentions Trilith.
import { once } from 'node:events';
import { promisify } from 'node:util';
import { Queue, Worker } from 'bullmq';
import { RedisStore } from 'connect-redis';
import Redis from 'ioredis';
// The package's index has a module that Jest reports as an open handle.
import RateLimiterRedis from 'rate-limiter-flexible/lib/RateLimiterRedis.js';
import { timers } from './timers.js';

const HOUR_MS = 3_600_000;
// A path, so that a broken set-up cannot reach a real server.
const OPTIONS = { path: 'absent.sock', maxRetriesPerRequest: null };

beforeEach(() => timers.useFakeTimers());
afterEach(() => timers.useRealTimers());

// An alias in Vitest does not reach the `require` in BullMQ, which then needs a client.
const connection = () => (process.env.PASS_CLIENTS ? new Redis(OPTIONS) : OPTIONS);

test.each(['advanceTimersByTime', 'advanceTimersByTimeAsync'])('BullMQ runs delayed jobs and retries after %s', async (advance) => {
  const queue = new Queue(advance, { connection: connection() });
  const attempts = [];
  const process = async (job) => {
    if (attempts.push(job.data) === 1) throw new Error('try again');
  };
  const worker = new Worker(advance, process, { connection: connection() });
  const [failed, completed] = [once(worker, 'failed'), once(worker, 'completed')];
  await queue.add('mail', 'Alex', { delay: HOUR_MS, attempts: 2, backoff: 2000 });
  await timers[advance](HOUR_MS - 1000);
  expect([await queue.getDelayedCount(), attempts]).toEqual([1, []]);
  await timers[advance](1000);
  await failed;
  await timers[advance](2000);
  await completed;
  expect(attempts).toEqual(['Alex', 'Alex']);
  await worker.close();
  await queue.close();
});

test('a rate limiter rejects requests until its window has passed', async () => {
  const limiter = new RateLimiterRedis({ storeClient: new Redis(OPTIONS), points: 2, duration: 60 });
  await limiter.consume('Alex', 2);
  timers.advanceTimersByTime(45_000);
  await expect(limiter.consume('Alex')).rejects.toMatchObject({ msBeforeNext: 15_000 });
  timers.advanceTimersByTime(15_001);
  expect(await limiter.consume('Alex')).toMatchObject({ remainingPoints: 1 });
});

test('a session store keeps a session until it expires', async () => {
  const store = new RedisStore({ client: new Redis(OPTIONS), ttl: 3600 });
  const [set, get, count] = ['set', 'get', 'length'].map((name) => promisify(store[name].bind(store)));
  await set('id', { cookie: {}, user: 'Alex' });
  timers.advanceTimersByTime(HOUR_MS - 1000);
  expect([await get('id'), await count()]).toEqual([{ cookie: {}, user: 'Alex' }, 1]);
  timers.advanceTimersByTime(2000);
  expect(await get('id')).toBeNull();
});
