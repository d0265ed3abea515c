// One run of redis.mjs, in a new process. The first reply includes loading and starting the server, but not loading ioredis.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync } from 'node:fs';
import { createServer } from 'node:net';
import { Redis } from 'ioredis';

const DEPTH = 100;
const VALUE = 'v'.repeat(100);
const SCRIPT = "return redis.call('INCR', KEYS[1])";

const data = mkdtempSync('data-');
const probe = createServer().listen(0, '127.0.0.1');
await once(probe, 'listening');
const { port } = probe.address();
probe.close();

const inProcess = async (name) => {
  const server = await (await import('trilith/redis')).createServer(name);
  return (commands) => Promise.all(commands.map((words) => server.call(...words)));
};

const pipelining = (redis) => async (commands) => {
  if (commands.length === 1) await redis[commands[0][0]](...commands[0].slice(1));
  else for (const [error] of await redis.pipeline(commands).exec()) if (error) throw error;
};

const overTcp = async (...command) => {
  const child = spawn('timeout', ['60', ...command, '--port', port]);
  process.on('exit', () => child.kill());
  await new Promise((resolve) => child.stdout.on('data', (text) => /ready (to|for)/i.test(text) && resolve()));
  return pipelining(new Redis(port, '127.0.0.1'));
};

const STARTS = {
  'server.call, memory': () => inProcess(),
  'server.call, directory': () => inProcess(data),
  'ioredis, npx trilith': () => overTcp('node_modules/.bin/trilith', '--data', data),
  'trilith/ioredis': async () => pipelining(new (await import('trilith/ioredis')).Redis()),
  'ioredis-mock': async () => pipelining(new (await import('ioredis-mock')).default()),
  'ioredis, redis-server': () => overTcp('redis-server', '--bind', '127.0.0.1', '--dir', data, '--appendonly', 'yes'),
};

const began = performance.now();
const send = await STARTS[process.argv[2]]();
await send([['set', 'first', VALUE]]);
const firstReplyMs = performance.now() - began;

const perSecond = async (depth, command) => {
  const start = performance.now();
  let count = 0;
  while (performance.now() - start < 1500) await send(Array.from({ length: depth }, () => command(`key:${count++ % 10_000}`)));
  return (1000 * count) / (performance.now() - start);
};

console.log(JSON.stringify({
  'first reply, ms': firstReplyMs,
  'pipelined SET/s': await perSecond(DEPTH, (key) => ['set', key, VALUE]),
  'pipelined GET/s': await perSecond(DEPTH, (key) => ['get', key]),
  'sequential SET/s': await perSecond(1, (key) => ['set', key, VALUE]),
  'sequential EVAL/s': await perSecond(1, () => ['eval', SCRIPT, 1, 'counter']),
}));
process.exit();
