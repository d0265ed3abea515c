// Redlock, which takes, extends and releases its locks by scripts.

import { Redis } from 'ioredis';
import Redlock from 'redlock';

import { addresses, expect, serve } from '../protocol.mjs';

const redis = new Redis(addresses[0]);
const contender = (retryCount) => new Redlock([new Redis(addresses[0])], { retryCount, retryDelay: 5, retryJitter: 5 });

await serve('redlock', redis, {
  async 'a lock has one holder at a time'() {
    const work = async (redlock) => {
      for (let round = 0; round < 10; round += 1) {
        const lock = await redlock.lock('lock', 60_000);
        await redis.set('count', Number(await redis.get('count')) + 1);
        await lock.unlock();
      }
    };
    await Promise.all(Array.from({ length: 4 }, () => work(contender(2000))));
    expect(await redis.get('count'), '40');
    return 40;
  },

  async 'a lock on keys of two slots is extended and released'() {
    const lock = await contender(0).lock(['a', 'b'], 60_000);
    const refusal = await contender(0).lock('b', 1000).catch((error) => error.name);
    await lock.extend(200_000);
    expect([refusal, (await redis.ttl('b')) > 60], ['LockError', true]);
    await lock.unlock();
    expect(await redis.exists('a', 'b'), 0);
    return 4;
  },
});
