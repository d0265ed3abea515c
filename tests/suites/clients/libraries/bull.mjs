// Bull, whose scripts touch keys that they have not declared, and publish.

import Queue from 'bull';

import { addresses, expect, serve } from '../protocol.mjs';

const queue = new Queue('squares', { redis: addresses[0] });

await serve('bull', queue, {
  async 'jobs run by priority, later and again'() {
    const options = [{ priority: 2 }, { priority: 1 }, { delay: 100, attempts: 2, backoff: 10 }];
    const jobs = await queue.addBulk(options.map((opts, number) => ({ data: { number }, opts })));
    const order = [];
    queue.process(async (job) => {
      order.push(job.data.number);
      if (job.attemptsMade + 1 < job.opts.attempts) throw new Error('only the last try succeeds');
      await job.progress(50);
      return job.data.number ** 2;
    });
    expect(await Promise.all(jobs.map((job) => job.finished())), [0, 1, 4]);
    expect(order, [1, 0, 2, 2]);
    expect(await queue.getCompletedCount(), 3);
    return 4;
  },

  async 'a queue is obliterated'() {
    await queue.obliterate();
    expect([await queue.getCompletedCount(), await queue.getJob(1)], [0, null]);
    return 1;
  },
});
