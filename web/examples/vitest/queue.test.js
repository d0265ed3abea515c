import { once } from 'node:events';
import { Queue, Worker } from 'bullmq';
import { expect, onTestFinished, test } from 'vitest';
import { address, server } from './redis.js';

test('the server starts empty', async () => {
  expect(await server.call('INCR', 'visits')).toBe(1);
});

test('a worker completes a job', async () => {
  const queue = new Queue('squares', { connection: address });
  const worker = new Worker('squares', async (job) => job.data ** 2, { connection: address });
  onTestFinished(() => Promise.all([queue.close(), worker.close()]));

  const completed = once(worker, 'completed');
  await queue.add('square', 7);
  const [job] = await completed;
  expect(job.returnvalue).toBe(49);
});
