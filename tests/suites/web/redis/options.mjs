// The options of `createServer` in a browser, and what each entry of the package loads.
import assert from 'node:assert/strict';
import { call, openTab, reload, start } from './page.mjs';

const openStore = (page, name) => page.evaluate(async (name) => void (window.store = await (await import('/web/dist/index.js')).open(name)), name);

export const a_worker_can_be_supplied_and_its_failure_is_a_notice = async (browser) => {
  const page = await browser.tab();
  const run = (script, storage) =>
    page.evaluate(async ([script, storage]) => {
      const notices = [];
      const server = await (await import('/web/dist/redis.js')).createServer('redis', {
        storage,
        wasm: await fetch('/web/dist/wasm-redis/trilith_bg.wasm'),
        worker: () => new Worker(script, { type: 'module' }),
        onNotice: (notice) => notices.push(notice),
        openTimeoutMs: 60_000,
      });
      const [reply] = await Promise.all([server.call('PING'), server.close()]);
      return [reply, ...notices].join();
    }, [script, storage]);
  assert.equal(await run('/web/dist/redis-worker.js', 'opfs'), 'PONG');
  assert.equal(await run('/web/dist/redis-worker.js', 'memory'), 'PONG');
  assert.match(await run('/missing.js', 'indexeddb'), /^PONG,trilith: cannot start a worker/);
  await assert.rejects(run('/missing.js', 'opfs'), /only in a dedicated worker/);
};

export const a_server_that_cannot_be_shared_says_why = async (browser) => {
  const owner = await openTab(browser, { shared: false });
  await call(owner, 'SET', 'k', 'v');
  await reload(owner, { shared: false });
  const other = await browser.tab();
  await assert.rejects(start(other), /already open in another tab/);
  await reload(owner);
  await assert.rejects(start(other, { durability: 'always' }), /durability "everysec"/);
  await start(other);
  assert.equal(await call(other, 'GET', 'k'), 'v');
};

export const a_server_and_a_plain_store_share_neither_names_nor_modules = async (browser) => {
  const [plain, redis] = [await browser.tab(), await browser.tab()];
  const loaded = [plain, redis].map((page) => {
    const urls = [];
    page.on('request', (request) => urls.push(request.url()));
    return urls;
  });
  await Promise.all([openStore(plain, 'plain'), start(redis)]);
  for (const urls of loaded) assert.equal(urls.filter((url) => url.endsWith('.wasm')).length, 1);
  assert.doesNotMatch(loaded[0].join(), /redis/);
  assert.doesNotMatch(loaded[1].join(), /dist\/(wasm\/|wasm-url|worker|store\/store)/);
  await assert.rejects(start(redis, { name: 'plain' }), /open as a plain store/);
  await assert.rejects(openStore(plain, 'redis'), /already open in another tab/);
  await Promise.all([plain.evaluate(() => store.close()), redis.evaluate(() => server.close())]);
  await assert.rejects(start(redis, { name: 'plain' }), /this is an embedded store/);
  await assert.rejects(openStore(plain, 'redis'), /belongs to a server/);
  await Promise.all([openStore(plain, 'plain'), start(redis)]);
};

export const an_aborted_start_releases_the_name = async (browser) => {
  const page = await browser.tab();
  const reason = await page.evaluate(async () => {
    const controller = new AbortController();
    const starting = (await import('/web/dist/redis.js')).createServer('redis', { signal: controller.signal });
    controller.abort('cancelled');
    return starting.catch((error) => error);
  });
  assert.equal(reason, 'cancelled');
  await start(page, { shared: false });
};

export const close_terminates_a_worker_that_hangs = async (browser) => {
  const page = await openTab(browser, { closeTimeoutMs: 100 });
  await call(page, 'CONFIG', 'SET', 'script-time-limit', 0);
  const outcomes = await page.evaluate(() => Promise.all([server.call('EVAL', 'while true do end', 0), server.close()].map(outcome)));
  assert.deepEqual(outcomes, ['unknown', 'unknown']);
};
