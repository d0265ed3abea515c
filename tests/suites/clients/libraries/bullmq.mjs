// BullMQ: long scripts with cmsgpack and cjson, BZPOPMIN, and events in a stream.

import { FlowProducer, Queue, QueueEvents, Worker } from 'bullmq';

import { addresses, expect, serve } from '../protocol.mjs';

const JOBS = 100;
const WAIT_LIMIT_MS = 20_000;

const options = { connection: addresses[0] };
const queue = new Queue('sums', options);
const events = new QueueEvents('sums', { ...options, lastEventId: '0' }).setMaxListeners(0);
queue.setMaxListeners(0);
const result = (job) => job.waitUntilFinished(events, WAIT_LIMIT_MS);

let runs = 0;
async function addChildren(job) {
  runs += 1;
  if (job.attemptsMade + 1 < job.opts.attempts) throw new Error('only the last try succeeds');
  await job.updateProgress({ done: 0.5 });
  return Object.values(await job.getChildrenValues()).reduce((sum, value) => sum + value, job.data.number);
}
const workers = [1, 4].map((concurrency) => new Worker('sums', addChildren, { ...options, concurrency }));

await serve('bullmq', queue, {
  async 'two workers run each job once'() {
    const numbers = [...Array(JOBS).keys()];
    const job = (number) => ({ name: 'plain', data: { number }, opts: { priority: number % 3 } });
    const jobs = await queue.addBulk(numbers.map(job));
    expect(await Promise.all(jobs.map(result)), numbers);
    expect([runs, await queue.getCompletedCount()], [JOBS, JOBS]);
    return JOBS;
  },

  async 'a delayed job is retried'() {
    const job = await queue.add('late', { number: 7 }, { delay: 100, attempts: 3, backoff: 10 });
    expect(await result(job), 7);
    const { attemptsMade, progress, processedOn, timestamp } = await queue.getJob(job.id);
    expect([attemptsMade, progress, processedOn >= timestamp + 100], [3, { done: 0.5 }, true]);
    return 3;
  },

  async 'a parent waits for its children'() {
    const node = (number, children) => ({ name: 'flow', queueName: 'sums', data: { number }, children });
    const { job } = await new FlowProducer(options).add(node(1, [node(2), node(4, [node(8)])]));
    expect(await result(job), 15);
    return 4;
  },

  async 'a queue is obliterated'() {
    await Promise.all(workers.map((worker) => worker.close()));
    await queue.obliterate();
    expect(await queue.getJobs(), []);
    return 1;
  },
});
