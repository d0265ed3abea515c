// Pages that may store nothing: opening says so at once, and what to take instead.
import assert from 'node:assert/strict';
import { withFullBrowser } from '../harness.mjs';

/** Tries to open stores, and tells what became of it; then one in memory. */
const TRIES = `async (origin) => {
  const uncaught = [];
  addEventListener('unhandledrejection', ({ reason }) => uncaught.push(String(reason)));
  const { open } = await import(origin + '/web/dist/index.js');
  const outcomes = [];
  for (const options of [{}, { worker: false }, { shared: false }, { worker: false, shared: false }, { storage: 'opfs' }]) {
    const begun = performance.now();
    const { code, reason, message } = await open('blocked', { onNotice() {}, ...options }).then(() => ({ code: 'open' }), (error) => error);
    outcomes.push({ options: JSON.stringify(options), code, reason, message, ms: performance.now() - begun });
  }
  const memory = await import(origin + '/web/dist/memory.js');
  const store = await memory.open('any');
  await store.put('key', 'in memory');
  const kept = await store.get('key');
  await store.close();
  await new Promise((resolve) => setTimeout(resolve, 50));
  return { outcomes, kept, uncaught };
}`;

const check = ({ outcomes, kept, uncaught }) => {
  for (const { options, code, reason, message, ms } of outcomes) {
    assert.deepEqual([code, reason], ['failed', 'refused'], `${options}: ${code} ${message}`);
    assert.match(message, /trilith\/memory/, options);
    assert.ok(ms < 1000, `${options}: ${ms} ms`);
  }
  assert.equal(kept, 'in memory');
  assert.deepEqual(uncaught, []);
  return outcomes[0].message;
};

export const a_sandboxed_frame_is_told_at_once_that_it_may_not_store = () =>
  withFullBrowser(async (browser) => {
    const page = await browser.tab();
    const told = await page.evaluate(
      ([tries, origin]) =>
        new Promise((resolve) => {
          addEventListener('message', ({ data }) => resolve(data));
          const frame = document.createElement('iframe');
          frame.sandbox = 'allow-scripts';
          frame.srcdoc = `<script type="module">
            const outcome = await (${tries})('${origin}').catch((error) => ({ failed: String(error.stack) }));
            parent.postMessage(outcome, '*');
          </script>`;
          document.body.append(frame);
        }),
      [TRIES, browser.origin],
    );
    assert.equal(told.failed, undefined);
    return check(told);
  });

export const a_page_whose_site_data_the_user_blocks_is_told_at_once = () =>
  withFullBrowser(
    async (browser) => {
      const page = await browser.tab();
      return check(await page.evaluate(`(${TRIES})('${browser.origin}')`));
    },
    { profile: { default_content_setting_values: { cookies: 2 } } },
  );
