// BullMQ's producer (`produce`) and worker (`work`). README.md in the parent directory describes their input.

import { openSync, writeSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';

import { Queue, Worker } from 'bullmq';

const { JOURNAL, SENTINEL_PORTS, SERVER_PORT } = process.env;
const journal = openSync(JOURNAL, 'a');
const record = (line) => writeSync(journal, `${line.replaceAll('\n', ' ')}\n`);
const recordError = (error) => record(`error ${error.message}`);

const address = (port) => ({ host: '127.0.0.1', port: Number(port) });
const connection = SENTINEL_PORTS
  ? { name: 'mymaster', sentinels: SENTINEL_PORTS.split(',').map(address) }
  : address(SERVER_PORT);

async function enqueue(queue, number) {
  for (;;) {
    try {
      await queue.add('job', { number }, { removeOnComplete: true });
      return record(`acknowledged ${number} ${Date.now() / 1000}`);
    } catch (error) {
      recordError(error);
      await sleep(20);
    }
  }
}

if (process.argv[2] === 'work') {
  // A job whose reply was lost runs once its lock has expired. With the default 30 s, the test would wait a minute.
  const options = { connection, concurrency: 5, lockDuration: 8000, stalledInterval: 1000 };
  new Worker('jobs', async (job) => record(`ran ${job.data.number}`), options).on('error', recordError);
} else {
  const queue = new Queue('jobs', { connection }).on('error', recordError);
  for await (const line of createInterface({ input: process.stdin })) {
    const [first, end, rate] = line.split(' ').map(Number);
    const start = performance.now();
    for (let number = first; number < end; number += 1) {
      const earlyMs = start + ((number - first) * 1000) / rate - performance.now();
      if (earlyMs > 0) await sleep(earlyMs);
      await enqueue(queue, number);
    }
  }
}
