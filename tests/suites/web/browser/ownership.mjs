// Stores and Redis servers whose storage is deleted or taken over while they are open, and tabs without Web Locks.
import assert from 'node:assert/strict';
import { until } from '../redis/page.mjs';

const DELETED = 'lost deleted';
const KINDS = ['store', 'server'];
const IN_DATABASE = KINDS.map((kind) => ({ kind, storage: 'indexeddb' }));
const IN_FILES = KINDS.map((kind) => ({ kind, storage: 'opfs' }));
const IN_PAGE = IN_DATABASE.map((mode) => ({ ...mode, worker: false }));

/** A tab whose methods return outcomes, see page/handle.js. */
const tabOf = async (browser, { kind, name, ...options }, prepare = () => {}) => {
  const page = await browser.tab();
  await page.evaluate(prepare);
  await page.evaluate(async () => void Object.assign(window, await import('/page/handle.js')));
  const call = (method) => (...given) => page.evaluate(([method, given]) => outcomeOf(handle[method](...given)), [method, given]);
  const open = () =>
    page.evaluate((given) => handleOf(...given).then((opened) => ((window.handle = opened), 'ok'), ({ code, message }) => `${code}: ${message}`), [kind, '/web/dist', name, options]);
  return { page, open, put: call('put'), get: call('get'), keys: call('keys'), close: call('close') };
};

const openTab = async (...given) => {
  const tab = await tabOf(...given);
  assert.equal(await tab.open(), 'ok');
  return tab;
};

const inEach = (modes, test) => async (browser) => {
  for (const [at, mode] of modes.entries()) {
    await test(browser, { name: `store ${at}`, ...mode }).catch((error) => {
      throw new Error(`with ${JSON.stringify(mode)}: ${error.stack}`);
    });
    for (const page of browser.context.pages().slice(1)) await page.close();
  }
};

const logOut = ({ page }) => page.evaluate(async () => void (await fetch('/logout')));

const reopen = async (tab) => assert.deepEqual([await tab.close(), await tab.open()], ['ok', 'ok']);

const withoutLocks = () => void delete Navigator.prototype.locks;
/** Only the storage is left to keep two tabs apart. */
const withoutLocksOrMessages = () => {
  delete Navigator.prototype.locks;
  delete window.BroadcastChannel;
};

export const every_tab_reports_cleared_data_and_can_open_the_store_again = inEach([...IN_DATABASE, ...IN_FILES, ...IN_PAGE], async (browser, mode) => {
  const [owner, guest] = [await openTab(browser, mode), await openTab(browser, mode)];
  assert.equal(await guest.put('old'), 'ok');
  await logOut(owner);
  for (const tab of [owner, guest]) assert.deepEqual([await tab.get('old'), await tab.put('late')], [DELETED, DELETED]);
  for (const tab of [owner, guest]) await reopen(tab);
  assert.deepEqual([await owner.put('a'), await guest.put('b'), await owner.close()], ['ok', 'ok', 'ok']);
  assert.deepEqual(await guest.keys(), ['a', 'b']);
});

export const no_write_is_acknowledged_after_the_data_was_cleared = inEach([...IN_DATABASE, ...IN_FILES], async (browser, mode) => {
  const tab = await openTab(browser, { ...mode, shared: false });
  const outcome = await tab.page.evaluate(async () => {
    await handle.put('old');
    await fetch('/logout');
    return outcomeOf(handle.put('late'));
  });
  assert.equal(outcome, DELETED);
  assert.equal(await tab.close(), 'ok');
  const leftovers = async () => [...(await indexedDB.databases()), ...(await Array.fromAsync((await navigator.storage.getDirectory()).keys()))];
  assert.deepEqual(await tab.page.evaluate(leftovers), []);
  await reopen(tab);
  assert.deepEqual(await tab.keys(), []);
});

/** Chromium grants the new tab the lock for which the old guest is queued. */
export const an_old_guest_does_not_write_beside_a_tab_that_opens_after_the_clearing = inEach([...IN_DATABASE, ...IN_FILES], async (browser, mode) => {
  const [owner, guest] = [await openTab(browser, mode), await openTab(browser, mode)];
  await logOut(owner);
  await owner.page.close();
  const fresh = await openTab(browser, mode);
  assert.deepEqual([await fresh.put('a'), await guest.put('b'), await fresh.put('c'), await guest.close()], ['ok', DELETED, 'ok', 'ok']);
  await reopen(fresh);
  assert.deepEqual(await fresh.keys(), ['a', 'c']);
});

export const a_connection_that_opens_while_the_server_stops_gets_the_cause = async (browser) => {
  const tab = await openTab(browser, { kind: 'server', name: 'server', storage: 'opfs' });
  await logOut(tab);
  const outcomes = await tab.page.evaluate(async () => {
    const calls = [];
    while (calls.length < 10) {
      calls.push(outcomeOf((async () => handle.inner.connect().call('PING'))()));
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
    return [...new Set(await Promise.all(calls))];
  });
  assert.deepEqual(outcomes, [DELETED]);
};

export const deleting_the_database_ends_an_idle_store = inEach(IN_DATABASE, async (browser, mode) => {
  const tab = await openTab(browser, mode);
  await tab.put('old');
  await tab.page.evaluate((name) => new Promise((resolve) => (indexedDB.deleteDatabase(name).onsuccess = () => resolve())), mode.name);
  assert.match(await tab.get('old'), /^(lost versionchange|unknown )/);
  assert.equal(await tab.get('old'), 'lost versionchange');
  await reopen(tab);
  assert.deepEqual(await tab.keys(), []);
});

export const removing_the_private_file_system_ends_a_store = inEach(IN_FILES, async (browser, mode) => {
  const tab = await openTab(browser, mode);
  await tab.put('old');
  await tab.page.evaluate(async () => (await navigator.storage.getDirectory()).remove({ recursive: true }));
  await until(async () => (await tab.get('old')) === DELETED);
  await reopen(tab);
  assert.deepEqual([await tab.put('new'), await tab.keys()], ['ok', ['new']]);
});

export const a_second_tab_on_plain_http_is_told_why_it_cannot_share = inEach(IN_DATABASE, async (browser, mode) => {
  const [first, second] = [await openTab(browser.insecure(), mode), await tabOf(browser.insecure(), mode)];
  assert.match(await second.open(), /^locked: .*already open in another tab.*Web Locks.*https/);
  const destroy = async (name) => outcomeOf((await import('/web/dist/index.js')).destroy(name));
  assert.match(await second.page.evaluate(destroy, mode.name), /^locked/);
  assert.equal(await first.put('a'), 'ok');
  await first.page.close();
  assert.deepEqual([await second.open(), await second.keys()], ['ok', ['a']]);
  assert.match(await (await tabOf(browser.insecure(), { ...mode, storage: 'opfs' })).open(), /OPFS only on https/);
});

export const the_owner_token_alone_keeps_every_acknowledged_write = inEach(IN_PAGE, async (browser, mode) => {
  const loser = await openTab(browser, mode, withoutLocksOrMessages);
  await loser.put('key 0');
  const burst = loser.page.evaluate(async () => {
    for (let count = 1; ; count++) {
      const outcome = await outcomeOf(handle.put(`key ${count}`));
      if (outcome !== 'ok') return count;
    }
  });
  const successor = await openTab(browser, mode, withoutLocksOrMessages);
  assert.equal(await successor.put('new'), 'ok');
  const acknowledged = Array.from({ length: await burst }, (_, at) => `key ${at}`);
  assert.deepEqual([await loser.put('late'), await loser.close()], ['lost takeover', 'ok']);
  const served = await successor.keys();
  await reopen(successor);
  assert.deepEqual(await successor.keys(), served);
  const found = new Set(served);
  assert.deepEqual([...acknowledged, 'new'].filter((key) => !found.has(key)), []);
});

export const an_idle_owner_that_is_replaced_stops_serving_reads = inEach(IN_PAGE, async (browser, mode) => {
  const loser = await openTab(browser, mode, withoutLocks);
  await loser.put('key', 'old');
  const successor = await openTab(browser, mode, withoutLocks);
  await successor.put('key', 'new');
  await until(async () => (await loser.get('key')) === 'lost takeover');
  assert.equal(await successor.get('key'), 'new');
});

/** As in a machine that is suspended. */
const stopMonotonicClock = () => {
  delete Navigator.prototype.locks;
  delete window.BroadcastChannel;
  performance.now = () => 1;
};

export const a_lease_expires_while_the_monotonic_clock_stands_still = inEach(IN_PAGE, async (browser, mode) => {
  const loser = await openTab(browser, mode, stopMonotonicClock);
  for (const key of ['a', 'b', 'c']) await loser.put(key);
  const successor = await openTab(browser, mode, withoutLocksOrMessages);
  assert.match(await loser.put('late'), /takeover$/);
  await reopen(successor);
  assert.deepEqual(await successor.keys(), ['a', 'b', 'c']);
});

export const fake_timers_neither_block_opening_nor_extend_a_lease = inEach(IN_PAGE, async (browser, mode) => {
  const fakeTimers = async () => {
    await Promise.all([import('/web/dist/index.js'), import('/web/dist/redis.js')]);
    delete Navigator.prototype.locks;
    delete window.BroadcastChannel;
    Date.now = performance.now = window.setTimeout = () => 1;
  };
  const loser = await openTab(browser, mode, fakeTimers);
  for (const key of ['a', 'b', 'c']) await loser.put(key);
  const successor = await openTab(browser, mode, fakeTimers);
  assert.match(await loser.put('late'), /takeover$/);
  assert.deepEqual(await successor.keys(), ['a', 'b', 'c']);
});

export const a_closed_store_leaves_no_lease_to_wait_for = inEach(IN_PAGE, async (browser, mode) => {
  const tab = await openTab(browser, mode);
  const keys = await tab.page.evaluate(async (name) => {
    for (const key of ['a', 'b', 'c']) await handle.put(key);
    await handle.close();
    const resultOf = (request) => new Promise((resolve) => (request.onsuccess = () => resolve(request.result)));
    return resultOf((await resultOf(indexedDB.open(name))).transaction('store').objectStore('store').getAllKeys());
  }, mode.name);
  assert.deepEqual(keys, ['identity', 'meta', 'owner', 'sync']);
});

/** Runs `script` in a worker that has the store to itself. It gets the handle, and a function that clears the data and stalls. */
const inOwnWorker = async (browser, { kind, name, ...options }, script) => {
  const main = async (script, origin, kind, name, options) => {
    const { handleOf, outcomeOf } = await import(`${origin}/page/handle.js`);
    const clearAndStall = () => {
      const request = new XMLHttpRequest();
      request.open('GET', `${origin}/logout`, false);
      request.send();
      for (const endMs = performance.now() + 100; performance.now() < endMs; );
    };
    const handle = await handleOf(kind, `${origin}/web/dist`, name, { ...options, worker: false, shared: false });
    postMessage(await script({ handle, outcomeOf, clearAndStall }));
  };
  const page = await browser.tab();
  return page.evaluate((source) => new Promise((resolve) => {
    new Worker(URL.createObjectURL(new Blob([source], { type: 'text/javascript' })), { type: 'module' }).onmessage = ({ data }) => resolve(data);
  }), `(${main})(${script}, ...${JSON.stringify([browser.origin, kind, name, options])})`);
};

/** The data is cleared after the call was admitted, and the write is stalled for as long as a new store needs to open. */
export const a_write_that_outlasts_the_lease_on_deleted_files_is_not_acknowledged = inEach(IN_FILES, async (browser, mode) => {
  const outcomes = await inOwnWorker(browser, mode, async ({ handle, outcomeOf, clearAndStall }) => {
    const { prototype } = FileSystemSyncAccessHandle;
    const { write } = prototype;
    prototype.write = function (bytes, to) {
      if (new TextDecoder().decode(bytes).includes('late')) clearAndStall();
      return write.call(this, bytes, to);
    };
    return [await outcomeOf(handle.put('old')), await outcomeOf(handle.put('late')), await outcomeOf(handle.close())];
  });
  assert.deepEqual(outcomes, ['ok', DELETED, 'ok']);
});

/** Closing a deleted file would hang the worker. A large value makes the store write and close a file of its reserve. */
export const an_outdated_lookup_does_not_allow_closing_a_file = inEach(IN_FILES, async (browser, mode) => {
  const outcomes = await inOwnWorker(browser, mode, async ({ handle, outcomeOf, clearAndStall }) => {
    const [files, directories] = [FileSystemSyncAccessHandle.prototype, FileSystemDirectoryHandle.prototype];
    const [{ write }, { getFileHandle }] = [files, directories];
    const cleared = Promise.withResolvers();
    const lookUpAndClear = async function (name) {
      directories.getFileHandle = getFileHandle;
      const file = await this.getFileHandle(name);
      cleared.resolve(clearAndStall());
      return file;
    };
    files.write = function (bytes, to) {
      if (bytes.length === 256 << 10) directories.getFileHandle = lookUpAndClear;
      return write.call(this, bytes, to);
    };
    void outcomeOf(handle.put('large', 'x'.repeat(300_000)));
    await cleared.promise;
    return [await outcomeOf(handle.put('late')), await outcomeOf(handle.close())];
  });
  assert.deepEqual(outcomes, [DELETED, 'ok']);
});
