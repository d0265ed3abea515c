// Bee-Queue: lists, a hash and scripts, with results by pub/sub.

import { once } from 'node:events';

import Queue from 'bee-queue';

import { addresses, expect, serve } from '../protocol.mjs';

const queue = new Queue('sums', { redis: addresses[0], activateDelayedJobs: true, delayedDebounce: 10 });
await queue.ready();
queue.process(2, async ({ data: { x, y }, options }) => {
  if (options.retries > 0) throw new Error('only the last try succeeds');
  return x + y;
});

await serve('bee-queue', queue, {
  async 'jobs run at once, later and again'() {
    const job = (x) => queue.createJob({ x, y: 10 });
    const jobs = [job(1), job(2).delayUntil(Date.now() + 100), job(3).retries(2)];
    const results = Promise.all(jobs.map((one) => once(one, 'succeeded')));
    for (const one of jobs) await one.save();
    expect(await results, [[11], [12], [13]]);
    const { waiting, active, succeeded, delayed } = await queue.checkHealth();
    expect([waiting, active, succeeded, delayed, await queue.checkStalledJobs()], [0, 0, 3, 0, 0]);
    return 5;
  },
});
