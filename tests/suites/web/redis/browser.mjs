// `trilith/redis` in Chromium: data after a reload.
import assert from 'node:assert/strict';
import { callAll, inEachMode, openTab, reload } from './page.mjs';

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

export const types_and_script_writes_survive_a_reload = inEachMode(async (browser, options) => {
  const page = await openTab(browser, options);
  await callAll(page, CASES.map(([write]) => write));
  await reload(page, options);
  assert.deepEqual(await callAll(page, CASES.map(([, read]) => read)), CASES.map(([, , reply]) => reply));
});

const [KEYS, VALUE_BYTES] = [3000, 2000];
const SCAN = `local cursor, count = '0', 0
repeat
  local page = redis.call('SCAN', cursor, 'MATCH', 'key:*', 'COUNT', 500)
  cursor, count = page[1], count + #page[2]
until cursor == '0'
return count`;
/** A script and its reply. */
const COLD_SCRIPTS = [
  [`local sum = 0 for i = 0, ${KEYS - 1}, 30 do sum = sum + #redis.call('GET', 'key:' .. i) end return sum`, (KEYS / 30) * VALUE_BYTES],
  ["return {#redis.call('HGETALL', 'hash'), #redis.call('GET', 'large')}", [2000, 100_000]],
  ["return #redis.call('KEYS', 'key:*')", KEYS],
  [SCAN, KEYS],
];

/** Lua is synchronous and IndexedDB is not. The data exceeds the memory budget, and a reload empties the caches. */
export const scripts_read_cold_data_in_indexeddb = async (browser) => {
  const options = { memoryBytes: 4 << 20 };
  const page = await openTab(browser, options);
  await page.evaluate(async ([length, valueBytes]) => {
    const { valueOf } = await import('/page/full.js');
    await server.call('HSET', 'hash', ...Array(2000).keys());
    await server.call('SET', 'large', valueOf(0, 100_000));
    await Promise.all(Array.from({ length }, (_, index) => server.call('SET', `key:${index}`, valueOf(index, valueBytes))));
  }, [KEYS, VALUE_BYTES]);
  for (const [index, [script, reply]] of COLD_SCRIPTS.entries()) {
    await reload(page, options);
    const commands = [['CONFIG', 'SET', 'script-time-limit', 0], ['EVAL', `redis.call('INCR', 'runs') ${script}`, 0], ['GET', 'runs']];
    assert.deepEqual(await callAll(page, commands), ['OK', reply, String(index + 1)]);
  }
};
