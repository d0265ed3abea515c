// `trilith/ioredis` and `trilith/node-redis`: `node --test redis/clients.test.mjs`. No client is closed, and Node still exits.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { mock, test } from 'node:test';
import { promisify } from 'node:util';
import Default, { Cluster, Redis } from '../../../../web/dist/ioredis.js';
import { createClient, createClientPool, createCluster, RedisClient, RedisCluster } from '../../../../web/dist/node-redis.js';
import { createServer } from '../../../../web/dist/redis-node.js';

const require = createRequire(new URL('../../../../web/', import.meta.url));
let lastPort = 7000;
const freshPort = () => (lastPort += 1);

test('clients with one address share data, also across modules and libraries', async () => {
  const Required = require('./dist/cjs/ioredis.js');
  await new Redis().set('key', 'shared');
  const same = [new Default('redis://127.0.0.1'), new Required({ host: 'LOCALHOST', port: '6379' }), new Required.Redis().duplicate(), Redis.createClient()];
  for (const client of [...same, await createClient().connect()]) assert.equal(await client.get('key'), 'shared');
  for (const client of [new Redis(6380), new Redis(6379, 'cache.invalid'), new Redis('absent.sock'), new Redis({ db: 1 })]) assert.equal(await client.get('key'), null);
  const server = await createServer('localhost:6379', { storage: 'memory', shared: true });
  assert.equal(await server.call('GET', 'key'), 'shared');
});

test('it has every export of ioredis, and leaves ioredis itself alone', () => {
  const [real, ours] = [require('ioredis'), require('./dist/cjs/ioredis.js')];
  const names = (module) => Object.keys(module).filter((name) => name !== 'defaultOptions');
  assert.deepEqual(names(real).filter((name) => !Object.hasOwn(ours, name)), []);
  assert.ok(new ours({ lazyConnect: true }) instanceof real && ours.default === ours && ours.Cluster.prototype instanceof ours);
  assert.equal(new real({ lazyConnect: true }).options.Connector, undefined);
});

test('production settings need no change', async () => {
  const port = freshPort();
  const clients = [
    new Redis(`rediss://app:secret@cache.invalid:${port}`),
    new Redis(`redis://:secret@cache.invalid:${port}`, { protocol: 2 }),
    await createClient({ url: `rediss://other:secret@cache.invalid:${port}` }).connect(),
    await createClient({ url: `redis://:secret@cache.invalid:${port}`, RESP: 2 }).connect(),
    await createClient({ socket: { host: 'cache.invalid', port, tls: true }, password: 'secret', RESP: 2 }).connect(),
    new Cluster([{ host: 'cache.invalid', port }], { redisOptions: { password: 'secret' } }).duplicate([], { keyPrefix: '' }).nodes()[0],
  ];
  for (const [index, client] of clients.entries()) assert.equal(await client.incr('count'), index + 1);
  assert.equal(await new Redis({ sentinels: [{ host: 'sentinel.invalid' }], name: 'primary', enableOfflineQueue: false }).ping(), 'PONG');
});

test('every way to create a client of node-redis stays in process, or throws', async () => {
  const socket = { path: 'other.sock', reconnectStrategy: false };
  const clients = [createClient().duplicate().duplicate({ socket }), RedisClient.create({ socket }), RedisClient.factory()({ socket })];
  for (const [index, client] of clients.entries()) assert.equal(await (await client.connect()).incr('count'), index + 1);
  assert.ok(clients[0] instanceof RedisClient);
  for (const create of [createCluster, RedisCluster.create, RedisCluster.factory()]) assert.throws(() => create({ rootNodes: [] }), /single nodes/);
});

test('users that a test creates are enforced', async () => {
  const port = freshPort();
  await new Redis(port).acl('SETUSER', 'reader', 'on', '>secret', '~*', '+@read', '+info');
  await assert.rejects(new Redis(port, { username: 'reader', password: 'secret' }).set('key', 1), /NOPERM/);
  const denied = new Redis(port, { username: 'reader', password: 'wrong', retryStrategy: null });
  assert.match((await once(denied, 'error'))[0].message, /WRONGPASS/);
});

test('the option `data` sets keys once', async () => {
  const port = freshPort();
  const data = { text: 5, list: ['a', 'b'], set: new Set(['a']), hash: { field: 'value' }, scores: new Map([['a', { score: 2 }]]), none: [] };
  const seeded = new Redis(port, { data, keyPrefix: 'app:', db: 2 });
  const other = new Redis(port, { db: 2 });
  assert.deepEqual((await other.keys('*')).sort(), ['app:hash', 'app:list', 'app:scores', 'app:set', 'app:text']);
  const reads = seeded.pipeline().incr('text').lrange('list', 0, -1).smembers('set').hgetall('hash').zscore('scores', 'a');
  assert.deepEqual((await reads.exec()).map(([, reply]) => reply), [6, ['a', 'b'], ['a'], { field: 'value' }, '2']);
  assert.equal(await seeded.duplicate().get('text'), '6');
  new Redis(port, { db: 2, data: { 'app:text': null, added: true } }).disconnect();
  assert.deepEqual(await other.mget('app:text', 'added'), [null, 'true']);
  assert.throws(() => new Redis(port, { data: { key: () => {} } }), /the value of "key"/);
});

test('transactions, scripts, Pub/Sub, MONITOR and large values', async () => {
  const redis = new Redis(freshPort());
  const [subscriber, monitor] = [redis.duplicate(), await redis.monitor()];
  await subscriber.subscribe('news');
  const events = Promise.all([once(subscriber, 'message'), once(monitor, 'monitor')]);
  redis.defineCommand('announce', { numberOfKeys: 0, lua: "return redis.call('PUBLISH', 'news', cjson.encode({ ARGV[1] }))" });
  assert.deepEqual(await redis.multi().announce('é').exec(), [[null, 1]]);
  assert.deepEqual((await events)[0], ['news', '["é"]']);
  monitor.disconnect();
  const large = Buffer.alloc(20 << 20, 'large');
  await redis.set('large', large);
  assert.ok(large.equals(await redis.getBuffer('large')));
});

test('a client ends, reconnects, and survives SHUTDOWN', async () => {
  const port = freshPort();
  const [redis, admin, early] = [new Redis(port), new Redis(port), new Redis(port)];
  early.disconnect();
  await once(early, 'end');
  await redis.set('key', 'value');
  const id = await redis.client('ID');
  await Promise.all([admin.client('KILL', 'ID', id), once(redis, 'ready')]);
  const blocked = redis.blpop('list', 0);
  redis.disconnect();
  await assert.rejects(blocked, /Connection is closed/);
  await redis.connect();
  assert.equal(await redis.get('key'), 'value');
  await Promise.all([assert.rejects(admin.shutdown(), /Connection is closed/), once(redis, 'ready')]);
  assert.deepEqual([await redis.get('key'), await redis.quit()], [null, 'OK']);
});

test('a pool of node-redis runs blocking commands', async () => {
  const pool = await createClientPool({ socket: { port: freshPort() } }).connect();
  const [popped] = await Promise.all([pool.blPop('list', 0), pool.rPush('list', 'a')]);
  assert.equal(popped.element, 'a');
  pool.destroy();
});

test('a loop of commands lets timers run', async () => {
  const redis = new Redis(freshPort());
  let isDone = false;
  setTimeout(() => (isDone = true), 50);
  while (await redis.ping()) if (isDone) break;
});

test('Node waits for a blocked command, and for nothing else', async () => {
  const program = `const redis = new (require('./dist/cjs/ioredis.js'))();
    redis.duplicate().subscribe('news');
    Promise.all([redis.ping(), redis.blpop('list', 0.3)]).then(console.log);`;
  const { stdout } = await promisify(execFile)('node', ['-e', program], { cwd: new URL('../../../../web', import.meta.url), timeout: 60_000 });
  assert.equal(stdout, "[ 'PONG', null ]\n");
});

test('keys and blocking commands follow a fake Date, in both directions', async () => {
  const redis = new Redis(freshPort());
  await redis.set('key', 'value', 'EX', 3600);
  mock.timers.enable({ apis: ['Date'], now: Date.now() });
  const blocked = redis.blpop('list', 3600);
  mock.timers.tick(3_600_001);
  assert.deepEqual([await blocked, await redis.get('key')], [null, null]);
  const later = redis.blpop('list', 600);
  await redis.duplicate().rpush('list', 'a');
  assert.deepEqual(await later, ['list', 'a']);
  mock.timers.reset();
  await redis.set('key', 'value', 'PX', 100);
  await redis.blpop('list', 0.2);
  assert.equal(await redis.get('key'), null);
});
