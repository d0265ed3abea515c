// `trilith/redis` in Chromium, over IndexedDB.
import assert from 'node:assert/strict';

/** A write, a read, and its reply. */
const CASES = [
  [['SET', 'string', 'é', 'EX', 3600], ['GET', 'string'], 'é'],
  [['HSET', 'hash', 'f', 'v'], ['HGETALL', 'hash'], { f: 'v' }],
  [['RPUSH', 'list', 'a', 'b'], ['LRANGE', 'list', 0, -1], ['a', 'b']],
  [['SADD', 'set', 'a'], ['SMEMBERS', 'set'], ['a']],
  [['ZADD', 'zset', 1.5, 'a'], ['ZSCORE', 'zset', 'a'], 1.5],
  [['XADD', 'stream', '1-1', 'f', 'v'], ['XRANGE', 'stream', '-', '+'], [['1-1', ['f', 'v']]]],
  [['PFADD', 'hll', 'a', 'b'], ['PFCOUNT', 'hll'], 2],
  [['SETBIT', 'bits', 1000, 1], ['BITPOS', 'bits', 1], 1000],
  [['GEOADD', 'geo', 10, 50, 'a'], ['GEOSEARCH', 'geo', 'FROMLONLAT', 10, 50, 'BYRADIUS', 1, 'km'], ['a']],
  [['EVAL', "redis.call('SET', 'script', #redis.call('KEYS', '*'))", 0], ['GET', 'script'], '9'],
];

const callAll = async (commands) => {
  const server = await (await import('/web/dist/redis.js')).createServer('reloaded');
  return Promise.all(commands.map((words) => server.call(...words)));
};

export const redis_types_and_script_writes_survive_a_reload = async (browser) => {
  const page = await browser.tab();
  await page.evaluate(callAll, CASES.map(([write]) => write));
  await page.reload();
  assert.deepEqual(await page.evaluate(callAll, CASES.map(([, read]) => read)), CASES.map(([, , reply]) => reply));
};
