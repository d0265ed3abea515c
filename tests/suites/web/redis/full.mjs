// A Redis server that has filled the site's quota.
import assert from 'node:assert/strict';
import { call, reload, start, until } from './page.mjs';

const QUOTA = 8 << 20;

/** Writes values from `first` until `end` or the first error. Returns the index at which it stopped, and the error. */
const fill = (page, first, end, length) =>
  page.evaluate(async ([index, end, length]) => {
    const { valueOf } = await import('/page/full.js');
    try {
      for (; index < end; index++) await server.call('SET', `value ${index}`, valueOf(index, length));
      return [index];
    } catch (error) {
      return [index, error.message];
    }
  }, [first, end, length]);

/** Checks that the server has these values, and no others. */
const check = (page, first, end, length) =>
  page.evaluate(async (range) => {
    const { isWhole } = await import('/page/full.js');
    await isWhole({ get: (key) => server.callBytes('GET', key), size: () => server.call('DBSIZE') }, ...range);
  }, [first, end, length]);

const setQuota = async (browser, page, quotaSize) => {
  const session = await browser.context.newCDPSession(page);
  await session.send('Storage.overrideQuotaForOrigin', { origin: browser.origin, quotaSize });
};

const startWithQuota = async (browser, options) => {
  const page = await browser.tab();
  await setQuota(browser, page, QUOTA);
  await start(page, options);
  return page;
};

const recovers = (options, length) => async (browser) => {
  const page = await startWithQuota(browser, options);
  const limit = (2 * QUOTA) / length;
  const [count, error] = await fill(page, 0, limit, length);
  assert.match(error, /^READONLY/);
  assert.ok(count * length > QUOTA / 8, `only ${count} values`);
  await check(page, 0, count, length);
  assert.equal(await call(page, 'DEL', 'value 0'), 1);
  // The delete may have made room.
  const [end, again] = await fill(page, count, limit, length);
  assert.match(again, /^READONLY/);
  await reload(page, options);
  await check(page, 1, end, length);
  await page.evaluate(() => server.close());
  await reload(page, options);
  assert.equal(await call(page, 'DEL', ...Array.from({ length: end }, (_, index) => `value ${index}`)), end - 1);
  // Space is reclaimed in the background.
  let written = 0;
  await until(async () => {
    [written] = await fill(page, written, count / 2, length);
    return written >= count / 2;
  });
  await reload(page, options);
  await check(page, 0, written, length);
  return `${count} values`;
};

/** Writes that follow a reload at once can take the space of the reserve before it is written again. */
export const opfs_accepts_writes_after_every_emptying = async (browser) => {
  const [options, length] = [{ storage: 'opfs' }, 300_000];
  const page = await startWithQuota(browser, options);
  for (let round = 0; round < 3; round++) {
    let count = 0;
    for (let reloads = 0; reloads <= round; reloads++) {
      await reload(page, options);
      [count] = await fill(page, count, QUOTA / length, length);
    }
    for (let index = 0; index < count; index++) assert.equal(await call(page, 'DEL', `value ${index}`), 1);
    await until(async () => (await call(page, 'SET', 'first', round)) === 'OK');
  }
};

export const a_new_server_without_space_for_its_reserve_is_rejected = async (browser) => {
  const [page, options] = [await browser.tab(), { storage: 'opfs' }];
  await setQuota(browser, page, 3 << 20);
  const create = async (options) => (await import('/web/dist/redis.js')).createServer('redis', options).catch(({ code }) => code);
  assert.equal(await page.evaluate(create, options), 'full');
  await setQuota(browser, page, QUOTA);
  await start(page, options);
  assert.equal(await call(page, 'SET', 'key', 'value'), 'OK');
};

export const a_full_server_rejects_save = async (browser) => {
  const page = await browser.tab();
  await start(page, { storage: 'opfs' });
  assert.equal(await call(page, 'SAVE'), 'OK');
  await setQuota(browser, page, 1);
  const [, error] = await fill(page, 0, 1000, 65_536);
  assert.match(error, /^(READONLY|UNKNOWN)/);
  assert.deepEqual([await call(page, 'SAVE'), await call(page, 'BGSAVE')], ['READONLY', 'READONLY']);
};

export const a_full_quota_in_indexeddb_allows_reads_deletes_and_reloads = recovers({}, 65_536);
export const a_full_quota_in_opfs_allows_reads_deletes_and_reloads = recovers({ storage: 'opfs' }, 65_536);
export const a_full_quota_of_small_values_allows_reads_deletes_and_reloads = recovers({ storage: 'opfs' }, 2000);
