// `trilith/redis` in Node, through its own client.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { open } from '../../../../web/dist/node.js';
import { createServer, ReplyError } from '../../../../web/dist/redis-node.js';
import { ReplyParser } from '../../../../web/dist/redis/reply.js';
import { run } from '../apps/app.mjs';

const ENTRY = new URL('../../../../web/dist/redis-node.js', import.meta.url);

const withServer = (name, use) =>
  test(name, { timeout: 120_000 }, async (t) => {
    const server = await createServer();
    t.after(() => server.close());
    await use(server, t);
  });

const directory = async (t) => {
  const made = await mkdtemp(path.join(tmpdir(), 'trilith-redis-'));
  t.after(() => rm(made, { recursive: true, force: true }));
  return made;
};

withServer('replies have JavaScript types', async (server) => {
  assert.equal(await server.call('HSET', 'h', 'name', '\ufeffZoë\r\n', '__proto__', 1), 2);
  assert.deepEqual(Object.entries(await server.call('HGETALL', 'h')), [['name', '\ufeffZoë\r\n'], ['__proto__', '1']]);
  assert.equal(await server.call('GET', 'missing'), null);
  assert.equal(await server.call('INCRBY', 'n', 2n ** 60n), 2n ** 60n);
  assert.equal(await server.call('ZINCRBY', 'z', -Infinity, 'low'), -Infinity);
  assert.match(await server.call('INFO', 'server'), /^# Server[^]*redis_mode:standalone/);
  await assert.rejects(server.call('GET', 'h'), { name: 'ReplyError', code: 'WRONGTYPE' });
});

withServer('large binary values round trip', async (server) => {
  const value = new Uint8Array(5_000_000).map((_, index) => index % 251);
  await server.call('SET', value.subarray(200, 210), value);
  assert.deepEqual(await server.callBytes('GET', value.slice(200, 210)), value);
});

test('replies are parsed wherever they are split', () => {
  const bytes = new TextEncoder().encode('*3\r\n%1\r\n$1\r\nk\r\n~0\r\n$4\r\né\r\n\r\n_\r\n>1\r\n:1\r\n=6\r\ntxt:hi\r\n$0\r\n\r\n#t\r\n');
  for (let size = 1; size <= bytes.length; size++) {
    const seen = [];
    const parser = new ReplyParser({ wantsBytes: () => false, reply: (reply) => seen.push(reply), push: (push) => seen.push({ push }) });
    for (let start = 0; start < bytes.length; start += size) parser.feed(bytes.slice(start, start + size));
    assert.deepEqual(seen, [[{ k: [] }, 'é\r\n', null], { push: [1] }, 'hi', '', true]);
  }
});

withServer('invalid calls are rejected and do not disturb a pipeline', async (server) => {
  const invalid = [[], [['GET']], ['SET', 'k', undefined], ['SET', 'k', {}], ['multi'], ['SELECT', 1], ['HELLO', 2], ['CLIENT', 'reply', 'off']];
  const calls = invalid.flatMap((words) => [server.call(...words).catch((error) => error.code), server.call('PING')]);
  assert.deepEqual(await Promise.all(calls), invalid.flatMap(() => ['invalid', 'PONG']));
  await assert.rejects(createServer(undefined, { prot: 1 }), /unknown property "prot"/);
  await assert.rejects(server.advanceClock(-1), { code: 'invalid' });
});

withServer('a connection has its own transaction', async (server) => {
  const connection = server.connect();
  const transact = async (...commands) => (await Promise.all([['MULTI'], ...commands, ['EXEC']].map((words) => connection.call(...words)))).at(-1);
  await connection.call('WATCH', 'k');
  await server.call('SET', 'k', 'text');
  assert.equal(await transact(['DEL', 'k']), null);
  const [failed, deleted] = await transact(['INCR', 'k'], ['DEL', 'k']);
  assert.deepEqual([failed instanceof ReplyError, deleted], [true, 1]);
});

withServer('a blocked pop gets an element, unless it was closed', async (server) => {
  const leaving = server.connect();
  const cancelled = assert.rejects(leaving.call('BLPOP', 'jobs', 0), { code: 'unknown' });
  const popped = server.connect().call('BLPOP', 'jobs', 0);
  await Promise.all([leaving.close(), cancelled]);
  await server.call('RPUSH', 'jobs', 'first');
  assert.deepEqual(await popped, ['jobs', 'first']);
});

withServer('subscribers get messages and can run commands', async (server) => {
  const seen = [];
  const connection = server.connect({ onMessage: ({ channel, text, pattern }) => seen.push([channel, text, pattern]) });
  assert.equal(await connection.call('SUBSCRIBE', 'a', 'b', 'a'), 2);
  assert.equal(await connection.call('PSUBSCRIBE', 'b*'), 3);
  assert.equal(await server.call('PUBLISH', 'b', 'hello'), 2);
  assert.deepEqual(await Promise.all(['UNSUBSCRIBE', 'UNSUBSCRIBE', 'PING'].map((name) => connection.call(name))), [1, 1, 'PONG']);
  assert.deepEqual(seen, [['b', 'hello', undefined], ['b', 'hello', 'b*']]);
});

withServer('advancing the clock expires keys and ends waits', async (server) => {
  await server.call('SET', 'k', 'v', 'EX', 7200);
  const waiting = server.connect().call('BLPOP', 'jobs', 3600);
  await server.advanceClock(3_601_000);
  assert.deepEqual([await waiting, await server.call('GET', 'k')], [null, 'v']);
  await server.advanceClock(3_600_000);
  assert.equal(await server.call('EVAL', "return redis.call('EXISTS', 'k')", 0), 0);
  assert.ok((await server.call('TIME'))[0] * 1000 > Date.now() + 7_000_000);
});

withServer('an endless script is stopped and writes nothing', async (server) => {
  await server.call('CONFIG', 'SET', 'script-time-limit', 100);
  for (const loop of ['', 'pcall(function() while true do end end)', "redis.call('KEYS', '*')"]) {
    await assert.rejects(server.call('EVAL', `redis.call('SET', 'k', 1) while true do ${loop} end`, 0), /script-time-limit/);
  }
  assert.equal(await server.call('DBSIZE'), 0);
});

withServer('scripts can scan keys and read INFO', async (server) => {
  await server.call('CONFIG', 'SET', 'script-time-limit', 0);
  await Promise.all(Array.from({ length: 20_000 }, (_, index) => server.call('SET', index, '')));
  assert.equal(await server.call('EVAL', "return #redis.call('KEYS', '*')", 0), 20_000);
  assert.match(await server.call('EVAL', "return redis.call('INFO')", 0), /db0:keys=20000/);
});

withServer('a loop of calls lets timers fire', async (server) => {
  setTimeout(() => server.call('SET', 'done', 1), 1);
  while (!(await server.call('GET', 'done')));
});

withServer('fake timers do not stall it', async (server, t) => {
  t.mock.timers.enable({ apis: ['setTimeout', 'setInterval', 'setImmediate'] });
  assert.equal(await server.call('BLPOP', 'jobs', 0.01), null);
  await (await createServer()).close();
});

withServer('SHUTDOWN closes it', async (server) => {
  await assert.rejects(server.call('SHUTDOWN'), { code: 'unknown' });
  await server.closed;
  await assert.rejects(server.call('PING'), { code: 'closed' });
});

withServer('close does not wait for a client that does not read', async (server, t) => {
  await server.call('SETRANGE', 'large', 1 << 20, 'x');
  const socket = connect(await server.listen()).on('error', () => {});
  t.after(() => socket.destroy());
  socket.write('GET large\r\n'.repeat(200));
  await once(socket, 'readable');
  // Other clients get 10 seconds.
  const timeout = sleep(9_000, 'timed out', { ref: false });
  assert.equal(await Promise.race([server.close(), timeout]), undefined);
});

withServer('settings that need the native server are rejected with that advice', async (server) => {
  const before = await server.call('CONFIG', 'GET', '*');
  await assert.rejects(server.call('CONFIG', 'SET', 'timeout', 5, 'maxmemory', '2gb'), /at most 1\.00G/);
  assert.deepEqual(await server.call('CONFIG', 'GET', '*'), before);
  assert.equal(await server.call('CONFIG', 'SET', 'maxmemory', '1gb'), 'OK');
  await assert.rejects(server.call('BGREWRITEAOF'), /use the native server/);
});

test('close waits for earlier calls, and users and functions are stored', async (t) => {
  const data = await directory(t);
  const first = await createServer(data, { memoryBytes: 4 << 20 });
  await assert.rejects(createServer(data), { code: 'locked' });
  await first.call('FUNCTION', 'LOAD', "#!lua name=lib\nredis.register_function('size', function() return redis.call('DBSIZE') end)");
  await first.call('CONFIG', 'SET', 'requirepass', 'secret');
  await Promise.all([...Array.from({ length: 10_000 }, (_, index) => first.call('SET', index, 'v'.repeat(1000))), first.close()]);
  const second = await createServer(data);
  await assert.rejects(second.call('GET', 1), { code: 'NOAUTH' });
  await second.call('AUTH', 'secret');
  assert.equal(await second.call('FCALL', 'size', 0), 10_000);
  await second.close();
});

test('a server and a plain store reject the data of each other', async (t) => {
  for (const [creator, other, code] of [[open, createServer, 'invalid'], [createServer, open, 'newer']]) {
    const data = await directory(t);
    await (await creator(data)).close();
    await assert.rejects(other(data), { code });
    await (await creator(data)).close();
  }
});

test('only a waiting call keeps the process alive', { timeout: 120_000 }, async () => {
  const program = `import('${ENTRY}').then((it) => it.createServer()).then((server) => server.call('BLPOP', 'k', 0.1)).then(console.log)`;
  assert.equal(await run('.', 'node', '-e', program), 'null\n');
});
