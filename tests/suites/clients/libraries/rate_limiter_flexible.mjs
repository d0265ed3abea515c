// rate-limiter-flexible on both of its clients at once.

import { Redis } from 'ioredis';
import { RateLimiterRedis } from 'rate-limiter-flexible';
import { createClient } from 'redis';

import { addresses, expect, serve } from '../protocol.mjs';

const limiters = [
  { storeClient: new Redis(addresses[0]) },
  { storeClient: await createClient({ socket: addresses[0] }).connect(), useRedisPackage: true },
].map((options) => new RateLimiterRedis({ ...options, points: 10, duration: 100 }));

await serve('rate-limiter-flexible', limiters[0], {
  async 'ten of forty requests are admitted'() {
    const outcomes = await Promise.allSettled(Array.from({ length: 40 }, (_, at) => limiters[at % 2].consume('user')));
    const remaining = outcomes.flatMap(({ value }) => value?.remainingPoints ?? []);
    expect(remaining.sort(), [...Array(10).keys()]);
    const { consumedPoints, msBeforeNext } = await limiters[0].get('user');
    expect([consumedPoints, msBeforeNext > 0], [40, true]);
    return 41;
  },
});
