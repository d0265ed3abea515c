// Unmodified clients against `npx trilith`.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { test } from 'node:test';
import { Queue, Worker } from 'bullmq';
import { createClient } from 'redis';
import { createServer } from 'trilith/redis';
import { client, native, npx } from './servers.js';

test('ioredis and node-redis run transactions, scripts, blocking pops and Pub/Sub', async (t) => {
  const server = await npx(t, '--in-memory');
  const io = client(server);
  io.defineCommand('wrap', { numberOfKeys: 1, lua: "return cjson.encode({ value = redis.call('GET', KEYS[1]) })" });
  assert.deepEqual(await io.multi().set('a', 'é').wrap('a').exec(), [[null, 'OK'], [null, '{"value":"é"}']]);
  for (const RESP of [2, 3]) {
    const redis = await createClient({ socket: { host: server.host, port: server.port, reconnectStrategy: false }, RESP }).connect();
    assert.deepEqual(await redis.multi().hSet('h', 'f', RESP).del('h').exec(), [1, 1]);
    const [popped] = await Promise.all([redis.blPop('jobs', 0), io.rpush('jobs', 'one')]);
    assert.equal(popped.element, 'one');
    assert.equal(await new Promise((resolve) => redis.subscribe('news', resolve).then(() => io.publish('news', 'hello'))), 'hello');
    redis.destroy();
  }
  await assert.rejects(io.eval('while true do end', 0), /script-time-limit/);
  assert.equal(await io.ping(), 'PONG');
});

test('acknowledged BullMQ jobs survive kill -9', async (t) => {
  const acknowledged = new Set();
  for (const goal of [200, 400]) {
    const server = await npx(t, '--data', 'jobs');
    const queue = new Queue('mail', { connection: client(server) }).on('error', () => {});
    let killed;
    const produce = async () => {
      for (;;) {
        const token = crypto.randomUUID();
        await queue.add('send', token);
        if (acknowledged.add(token).size >= goal) killed ??= server.stop('SIGKILL');
      }
    };
    await Promise.allSettled(Array.from({ length: 8 }, produce));
    assert.ok(killed);
    await killed;
  }
  const { host, port } = await npx(t, '--data', 'jobs');
  const worker = new Worker('mail', async (job) => acknowledged.delete(job.data), { connection: { host, port } });
  await once(worker, 'drained');
  await worker.close();
  assert.deepEqual([...acknowledged], []);
});

test('the native server and npx take turns on a directory', async (t) => {
  const turns = [[npx, 'SIGKILL'], [native, 'SIGKILL'], [npx, 'SIGTERM'], [native, 'SIGTERM'], [npx, 'SIGTERM']];
  for (const [turn, [start, signal]] of turns.entries()) {
    const server = await start(t, '--data', 'shared');
    const redis = client(server);
    await redis.function('LOAD', `#!lua name=l${turn}\nredis.register_function('f${turn}', function() return redis.call('RPUSH', 'l', 1) end)`);
    assert.equal(await redis.fcall(`f${Math.max(0, turn - 1)}`, 0), turn + 1);
    await assert.rejects(createServer('shared'), { code: 'locked' });
    await server.stop(signal);
  }
  await (await native(t, '--data', 'sharded')).stop();
  await assert.rejects(createServer('sharded'), /cluster mode/);
});

test('it has the guards of the native server', async (t) => {
  const server = await npx(t, '--data', 'guarded', '--requirepass', 'secret');
  const answer = async (request) => {
    const socket = connect(server.port, server.host);
    socket.write(request);
    return (await socket.toArray()).join('');
  };
  const redis = client(server, { password: 'secret' });
  assert.match(await answer('GET k\r\nQUIT\r\n'), /^-NOAUTH/);
  assert.match(await answer('*1\r\n$1000000\r\n'), /Protocol error/);
  await answer('POST / HTTP/1.1\r\nHost: localhost\r\n\r\nAUTH secret\r\nSET k v\r\n');
  assert.equal(await redis.get('k'), null);
  await redis.config('SET', 'maxclients', 1);
  assert.match(await answer(''), /max number of clients/);
  await assert.rejects(npx(t, '--in-memory', '--port', server.port), /exit 1: .*the port is in use/);
  await server.stop();
  const restarted = client(await npx(t, '--data', 'guarded', '--requirepass', 'other'), { password: 'other' });
  await assert.rejects(restarted.auth('secret'), /WRONGPASS/);
  assert.equal(await restarted.ping(), 'PONG');
  await assert.rejects(npx(t, '--requirepass', ''), /exit 2: .*password is empty/);
  await assert.rejects(npx(t, '--prot', '1'), /exit 2: .*--prot/);
});

test('advanceClock does not overtake a command that a client has sent', async (t) => {
  const server = await createServer();
  t.after(() => server.close());
  const redis = client(await server.listen());
  await redis.ping();
  const popped = redis.blpop('jobs', 3600);
  await server.advanceClock(3_601_000);
  assert.equal(await popped, null);
});
