// Tabs that share a store, and the end of the one that owns it. Tabs own the store in the order in which they opened it.
import assert from 'node:assert/strict';
import { endOwners } from './failover.mjs';

export const tabs_two_share_a_store_whose_owner_is_closed = (browser) => endOwners(browser, 2, 'closed');
export const tabs_two_share_a_store_whose_owner_crashes = (browser) => endOwners(browser, 2, 'crashed');
export const tabs_two_without_workers_share_a_store_whose_owner_crashes = (browser) =>
  endOwners(browser, 2, 'crashed', { worker: false });
export const tabs_two_share_files_whose_owner_is_closed = (browser) => endOwners(browser, 2, 'closed', { storage: 'opfs' });
export const tabs_five_share_a_store_whose_owners_crash_one_by_one = (browser) => endOwners(browser, 5, 'crashed', { durability: 'always' });
export const tabs_five_share_a_store_whose_owners_are_closed_one_by_one = (browser) => endOwners(browser, 5, 'closed');

export const tabs_hear_of_each_other_s_changes = async (browser) => {
  const name = `tabs-${Math.random().toString(36).slice(2)}`;
  const pages = [await browser.tab(), await browser.tab()];
  for (const page of pages) {
    await page.evaluate(async (name) => {
      const { open } = await import('/web/dist/index.js');
      window.store = await open(name);
      window.heard = [];
      const watch = store.watch('w/');
      await watch.ready;
      (async () => {
        for await (const event of watch) heard.push(event);
      })();
    }, name);
  }
  const heard = async (page, length) => {
    await page.waitForFunction((length) => heard.length >= length, length);
    return page.evaluate(() => heard);
  };
  await pages[0].evaluate(() => store.put('w/1', 'first'));
  await pages[1].evaluate(() => store.put('w/2', 'second'));
  const events = [
    { type: 'put', key: 'w/1', value: 'first' },
    { type: 'put', key: 'w/2', value: 'second' },
  ];
  for (const page of pages) assert.deepEqual(await heard(page, 2), events);
  // In good order, with the other going on.
  await pages[0].evaluate(() => store.close());
  await pages[1].evaluate(() => store.put('w/3', 'third'));
  assert.deepEqual(await heard(pages[1], 4), [...events, { type: 'missed' }, { type: 'put', key: 'w/3', value: 'third' }]);
  for (const page of pages) await page.close();
};
