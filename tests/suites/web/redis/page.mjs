// Tabs with a Redis server, for the tests in Chromium.
import { setTimeout as sleep } from 'node:timers/promises';

/** Gives a page `server`, and `outcome`, which turns a rejection into its code. */
export const start = (page, options = {}) =>
  page.evaluate(async ({ name = 'redis', ...options }) => {
    window.outcome = (promise) => promise.catch(({ code }) => code);
    window.server = await (await import('/web/dist/redis.js')).createServer(name, { openTimeoutMs: 60_000, ...options });
  }, options);

/** Tabs own a server in the order in which they were opened. */
export const openTab = async (browser, options, prepare = () => {}) => {
  const page = await browser.tab();
  await page.evaluate(prepare);
  await start(page, options);
  return page;
};

export const reload = async (page, options) => {
  await page.reload();
  await start(page, options);
};

/** The reply, or the code of the error. */
export const call = (page, ...words) => page.evaluate((words) => outcome(server.call(...words)), words);

export const callAll = (page, commands) => page.evaluate((commands) => Promise.all(commands.map((words) => server.call(...words))), commands);

/** The runner's time limit ends the wait. */
export const until = async (condition) => {
  while (!(await condition())) await sleep(10);
};

export const untilBlocked = (page, count) => until(async () => (await call(page, 'INFO', 'clients')).includes(`\nblocked_clients:${count}\r`));

/** Waits until a tab has started the engine. The previous owner's worker can outlive its page for a moment. */
export const takesOver = (page) => until(() => page.workers().length > 0);

/** Blocks the thread of a page, or of its worker, in a synchronous request. Returns the function that answers it. */
export const stall = async (page, thread = page) => {
  let onRequest;
  const requested = new Promise((resolve) => (onRequest = resolve));
  await page.route('**/stall', onRequest);
  const stalled = thread.evaluate(() => {
    const request = new XMLHttpRequest();
    request.open('GET', '/stall', false);
    request.send();
  });
  const route = await requested;
  return () => Promise.all([route.fulfill({ body: '' }), stalled]);
};

/** Runs a test with the options for each place and storage of the engine. */
export const inEachMode = (test) => async (browser) => {
  for (const [name, options] of Object.entries({ worker: {}, opfs: { storage: 'opfs' }, page: { worker: false } })) {
    await test(browser, { name, ...options }).catch((error) => {
      throw new Error(`in mode ${name}: ${error.stack}`);
    });
    for (const page of browser.context.pages().slice(1)) await page.close();
  }
};
