// Shared Redis servers in pages that the browser freezes or keeps in its back/forward cache.
import assert from 'node:assert/strict';
import { freeze } from '../harness.mjs';
import { checkWriter, progress, startWriter } from './load.mjs';
import { call, inEachMode, openTab, takesOver, untilBlocked } from './page.mjs';

const withoutFreezeEvents = () => delete Document.prototype.onfreeze;

export const writes_run_once_when_owners_freeze = inEachMode(async (browser, options) => {
  const pages = [await openTab(browser, options), await openTab(browser, options)];
  await Promise.all(pages.map(startWriter));
  await Promise.all(pages.map(progress));
  for (const [owner, guest] of [pages, pages.toReversed()]) {
    const resume = await freeze(owner);
    await progress(guest);
    await resume();
    await progress(owner);
  }
  await Promise.all(pages.map(checkWriter));
});

export const a_frozen_guest_pops_nothing_and_its_later_calls_wait = async (browser) => {
  const [owner, guest] = [await openTab(browser), await openTab(browser)];
  await guest.evaluate(() => {
    window.calls = [outcome(server.call('BLPOP', 'jobs', 0))];
    document.addEventListener('freeze', () => calls.push(server.call('LPOP', 'jobs'), server.close()));
  });
  await untilBlocked(owner, 1);
  const resume = await freeze(guest);
  await untilBlocked(owner, 0);
  await call(owner, 'RPUSH', 'jobs', 'first');
  await resume();
  assert.deepEqual(await guest.evaluate(() => Promise.all(calls)), ['unknown', 'first', undefined]);
};

export const an_owner_hands_over_on_pagehide_and_rejoins = async (browser) => {
  const [owner, guest] = [await openTab(browser, {}, withoutFreezeEvents), await openTab(browser)];
  await call(owner, 'INCR', 'n');
  // Playwright cannot evaluate in a restored page.
  await owner.evaluate(() => addEventListener('pageshow', async () => server.call('RPUSH', 'report', await server.call('INCR', 'n'))));
  const session = await browser.context.newCDPSession(owner);
  await session.send('Page.enable');
  const notCached = new Promise((resolve) => session.on('Page.backForwardCacheNotUsed', (event) => resolve(event.notRestoredExplanations)));
  await owner.goto(`${owner.url()}?away`);
  await takesOver(guest);
  assert.equal(await call(guest, 'INCR', 'n'), 2);
  await owner.evaluate(() => void setTimeout(() => history.back()));
  assert.deepEqual(await Promise.race([call(guest, 'BLPOP', 'report', 0), notCached]), ['report', '3']);
};
