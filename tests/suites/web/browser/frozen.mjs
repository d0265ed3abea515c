// Shared stores in pages that the browser freezes or keeps in its back/forward cache.
import assert from 'node:assert/strict';
import { endOwners } from './failover.mjs';
import { freeze } from '../harness.mjs';

/** Runs a test for each place and storage of the engine. `tab` opens a tab with the store as `store`. */
const inEachMode = (test) => async (browser) => {
  for (const options of [{}, { storage: 'opfs' }, { worker: false }]) {
    const name = JSON.stringify(options);
    await test((prepare) => openTab(browser, name, options, prepare)).catch((error) => {
      throw new Error(`with ${name}: ${error.stack}`);
    });
    for (const page of browser.context.pages().slice(1)) await page.close();
  }
};

const openTab = async (browser, name, options, prepare = () => {}) => {
  const page = await browser.tab();
  await page.evaluate(prepare);
  await page.evaluate(async ([name, options]) => {
    window.trilith = await import('/web/dist/index.js');
    window.outcome = (promise) => promise.catch(({ code, reason }) => [code, reason].join(' ').trim());
    window.store = await trilith.open(name, { ...options, ...(await window.moreOptions) });
  }, [name, options]);
  return page;
};

const get = (page) => page.evaluate(() => store.get('key'));
const put = (page, value) => page.evaluate((value) => store.put('key', value), value);

export const tabs_two_share_a_store_whose_owners_freeze = (browser) => endOwners(browser, 2, 'frozen');
export const tabs_two_share_files_whose_owners_freeze = (browser) => endOwners(browser, 2, 'frozen', { storage: 'opfs' });
export const tabs_two_without_workers_share_a_store_whose_owners_freeze = (browser) => endOwners(browser, 2, 'frozen', { worker: false });

export const a_frozen_owner_hands_over_past_a_frozen_guest_and_both_rejoin = inEachMode(async (tab) => {
  const [owner, guest, last] = [await tab(), await tab(), await tab()];
  await owner.evaluate(async () => {
    await store.put('key', 1);
    window.snapshot = await store.snapshot();
    window.watch = store.watch('');
    await watch.ready;
  });
  const resumes = [await freeze(guest), await freeze(owner)];
  assert.equal(await get(last), 1);
  await put(last, 2);
  for (const resume of resumes) await resume();
  assert.equal(await get(owner), 2);
  await put(guest, 3);
  const events = await owner.evaluate(async () => [(await watch.next()).value, (await watch.next()).value]);
  assert.deepEqual(events, [{ type: 'missed' }, { type: 'put', key: 'key', value: 3 }]);
  assert.equal(await owner.evaluate(() => outcome(snapshot.get('key'))), 'lost owner');
});

export const calls_around_a_freeze_settle = inEachMode(async (tab) => {
  const page = await tab(() => {
    document.addEventListener('freeze', () => (window.calls = [store.get('key'), store.put('other', 0)].map(outcome)));
  });
  await put(page, 1);
  await page.evaluate(() => {
    document.addEventListener('freeze', () => calls.push(...[store.put('late', 2), store.close()].map(outcome)));
  });
  await (await freeze(page))();
  assert.deepEqual(await page.evaluate(() => Promise.all(calls)), [1, 'unknown', undefined, undefined]);
  assert.equal(await (await tab()).evaluate(() => store.get('late')), 2);
});

export const an_open_that_a_freeze_interrupts_continues_on_resume = async (browser) => {
  for (const worker of [true, false]) {
    const name = `interrupted ${worker}`;
    const page = await openTab(browser, 'other', { storage: 'memory' });
    await page.evaluate(async ([name, worker]) => {
      const lock = `trilith indexeddb ${name} owner`;
      await new Promise((onHeld) => navigator.locks.request(lock, () => new Promise((release) => onHeld((window.release = release)))));
      window.opening = trilith.open(name, { worker });
      document.onfreeze = release;
      while (!(await navigator.locks.query()).pending.some((request) => request.name === lock));
    }, [name, worker]);
    const resume = await freeze(page);
    await put(await openTab(browser, name, {}), 1);
    await resume();
    assert.equal(await page.evaluate(async () => (await opening).get('key')), 1);
  }
};

export const a_module_given_as_a_response_is_loaded_again_on_resume = async (browser) => {
  const page = await openTab(browser, 'response', { worker: false }, () => {
    window.moreOptions = fetch('/web/dist/wasm/trilith_bg.wasm').then((wasm) => ({ wasm }));
  });
  await put(page, 1);
  await (await freeze(page))();
  assert.equal(await get(page), 1);
};

const leaveAndReturn = (prepare) =>
  inEachMode(async (tab) => {
    const [owner, guest] = [await tab(prepare), await tab()];
    await put(owner, 1);
    await guest.evaluate(() => {
      window.report = new Promise((resolve) => (new BroadcastChannel('report').onmessage = ({ data }) => resolve(data)));
    });
    // Playwright cannot evaluate in a restored page.
    await owner.evaluate(() => {
      onpageshow = async () => new BroadcastChannel('report').postMessage(await outcome(store.get('key')));
    });
    const session = await owner.context().newCDPSession(owner);
    await session.send('Page.enable');
    const notCached = new Promise((resolve) => session.on('Page.backForwardCacheNotUsed', (event) => resolve(event.notRestoredExplanations)));
    await owner.goto(`${owner.url()}?away`);
    assert.equal(await get(guest), 1);
    await put(guest, 2);
    await owner.evaluate(() => void setTimeout(() => history.back()));
    assert.deepEqual(await Promise.race([guest.evaluate(() => report), notCached]), 2);
  });

export const an_owner_in_the_back_forward_cache_hands_over_and_rejoins = leaveAndReturn();
export const a_browser_without_freeze_events_hands_over_on_pagehide = leaveAndReturn(() => delete Document.prototype.onfreeze);

export const calls_to_an_unresponsive_owner_time_out = async (browser) => {
  // As in a browser that suspends a page without telling it.
  const owner = await openTab(browser, 'silent', { worker: false }, () => delete Document.prototype.onfreeze);
  const guest = await openTab(browser, 'silent', { worker: false, openTimeoutMs: 2000 });
  const resume = await freeze(owner);
  const outcomes = await guest.evaluate(() => Promise.all([store.put('key', 1), store.sync()].map(outcome)));
  assert.deepEqual(outcomes, ['unknown', 'locked blocked']);
  await resume();
  await put(guest, 2);
  assert.equal(await get(owner), 2);
};
