// Stores that have filled their storage: they are read, deleted from, closed and opened, and take writes again.
import assert from 'node:assert/strict';

const QUOTA = 8 << 20;

/** A tab with a store of the package in it, and the helpers of page/full.js, as often as it is loaded. */
const tabWith = async (browser, options) => {
  const page = await browser.tab();
  const session = await browser.context.newCDPSession(page);
  const quota = (quotaSize) => session.send('Storage.overrideQuotaForOrigin', { origin: browser.origin, quotaSize });
  const open = () =>
    page.evaluate(async (options) => {
      const [{ open }, full] = await Promise.all([import('/web/dist/index.js'), import('/page/full.js')]);
      const store = await open('full', { values: 'bytes', ...options });
      Object.assign(window, { store, full });
    }, options);
  return { page, quota, open };
};

const canBeUsed = async (browser, options, length) => {
  const { page, quota, open } = await tabWith(browser, options);
  await quota(QUOTA);
  await open();
  const count = await page.evaluate((length) => full.fill(store, length), length);
  assert.ok(count * length > QUOTA / 8, `only ${count} values`);
  await page.evaluate(([count, length]) => full.isWhole(store, 0, count, length), [count, length]);
  await page.evaluate(() => Promise.all([store.delete('value 0'), store.clear({ gte: 'value 1', lte: 'value 1' })]));
  await page.evaluate(() => store.close());
  await page.reload();
  await open();
  await page.evaluate(([count, length]) => full.isWhole(store, 2, count, length), [count, length]);
  // As when the tab is closed.
  await page.reload();
  await open();
  await page.evaluate(() => store.clear());
  assert.equal(await page.evaluate(() => store.size()), 0);
  const more = await page.evaluate(([count, length]) => full.takesWritesAgain(store, count, length), [count, length]);
  await page.evaluate(() => store.close());
  await page.close();
  return `${count} values, and ${more} once they were deleted`;
};

export const a_full_store_in_indexeddb_is_read_deleted_from_closed_and_opened = (browser) => canBeUsed(browser, {}, 65_536);
export const a_full_store_in_private_files_is_read_deleted_from_closed_and_opened = (browser) =>
  canBeUsed(browser, { storage: 'opfs' }, 65_536);
export const a_store_that_small_values_have_filled_is_too = (browser) => canBeUsed(browser, { storage: 'opfs' }, 1000);

export const a_store_that_large_values_have_filled_recovers_after_clear_and_a_reload = async (browser) => {
  const length = 1 << 20;
  const { page, quota, open } = await tabWith(browser, {});
  await quota(QUOTA);
  await open();
  const count = await page.evaluate((length) => full.fill(store, length), length);
  assert.ok(count >= 2, `only ${count} values`);
  await page.evaluate(() => store.clear());
  await page.reload();
  await open();
  assert.equal(await page.evaluate(() => store.size()), 0);
  const more = await page.evaluate(([count, length]) => full.takesWritesAgain(store, count, length), [count, length]);
  await page.evaluate((length) => full.fill(store, length), length);
  await page.evaluate(() => store.close());
  await page.close();
  return `${count} values, and ${more} once they were deleted`;
};

export const a_store_opens_read_only_where_nothing_can_be_written = async (browser) => {
  // IndexedDB remembers for a while how much room there was.
  const { page, quota, open } = await tabWith(browser, { storage: 'opfs' });
  await open();
  await page.evaluate(async () => {
    for (let at = 0; at < 20; at++) await store.put(`value ${at}`, full.valueOf(at));
    await store.close();
  });
  await page.reload();
  await quota(1);
  await open();
  await page.evaluate(() => full.isWhole(store, 0, 20));
  assert.equal(await page.evaluate(() => store.access()), 'read-only');
  assert.equal(await page.evaluate(() => store.put('key', new Uint8Array(1)).catch(({ code }) => code)), 'full');
  await quota(500 << 20);
  await page.evaluate(() => full.isWhole(store, 0, 20));
  await page.evaluate(() => full.takesWritesAgain(store));
  await page.close();
};
