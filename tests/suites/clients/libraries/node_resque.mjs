// node-resque with a worker and a scheduler. A script pops each job and notes it with cjson.

import { on } from 'node:events';

import resque from 'node-resque';

import { addresses, expect, serve } from '../protocol.mjs';

const { Plugins, Queue, Scheduler, Worker } = resque;
const options = { connection: addresses[0], timeout: 50 };
const jobs = { add: { plugins: [Plugins.JobLock], perform: async (a, b) => a + b } };
const queue = new Queue(options, jobs);
const worker = new Worker({ ...options, queues: ['math'] }, jobs);
const scheduler = new Scheduler({ ...options });
for (const part of [queue, worker, scheduler]) await part.connect();

await serve('node-resque', queue, {
  async 'jobs run at once and later'() {
    await queue.enqueue('math', 'add', [1, 2]);
    await queue.enqueueIn(100, 'math', 'add', [3, 4]);
    const successes = on(worker, 'success');
    await Promise.all([worker.start(), scheduler.start()]);
    for (const sum of [3, 7]) {
      const [, , result] = (await successes.next()).value;
      expect(result, sum);
    }
    await Promise.all([worker.end(), scheduler.end()]);
    expect([(await queue.stats()).processed, await queue.length('math')], ['2', 0]);
    return 2;
  },
});
