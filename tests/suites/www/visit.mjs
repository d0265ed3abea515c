// A visit to the application as it is built, under a path of its own, at a new origin.
import assert from 'node:assert/strict';
import { withBrowser } from '../web/harness.mjs';
import { limitFrameRate } from './frame-rate.mjs';

/** Starting the module takes its time on a machine that is busy. */
const OPEN_MS = 60_000;
/** Virtual time passes more slowly there, too. */
const PATIENCE_MS = 90_000;

/** Gives `use` a page whose ring is open. Whatever the page throws fails the test. */
export const visit = (use, { address = '?seed=7', ...settings } = {}) =>
  withBrowser(async ({ context, origin }) => {
    const frameRateLimit = settings.hasFullFrameRate ? undefined : await limitFrameRate(context);
    const page = await context.newPage();
    const errors = [];
    page.on('pageerror', (error) => errors.push(error.message));
    page.setDefaultTimeout(PATIENCE_MS);
    await page.emulateMedia({ colorScheme: 'light', reducedMotion: 'no-preference', ...settings.media });
    if (settings.size) await page.setViewportSize(settings.size);
    await page.goto(`${origin}/www/index.html${address}`);
    await open(page);
    await use(page, { context, origin });
    assert.deepEqual(errors, []);
    await frameRateLimit?.dispose();
  });

export const open = (page) => page.getByRole('button', { name: /^Node 1,/ }).waitFor({ timeout: OPEN_MS });

export const view = (page, name) => page.getByRole('navigation').getByRole('button', { name }).click();

/** As fast as real time, or as this machine can: the slider moves the exponent. */
export const hurry = (page) => page.getByRole('slider', { name: 'Speed' }).fill('0.46');

export const count = async (page, name) => Number((await page.locator(`[data-count=${name}]`).textContent()).replaceAll(',', ''));

/** Waits until something is so. */
export const until = async (what, is, limitMs = PATIENCE_MS) => {
  const end = Date.now() + limitMs;
  for (;;) {
    if (await is()) return;
    if (Date.now() > end) assert.fail(`not so after ${limitMs} ms: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
};

/** Sends a command whose words are separated by spaces. Returns its reply with bytes as text, or its error message. */
export const ask = (page, line) =>
  page.evaluate((line) => {
    const decode = (reply) => (Array.isArray(reply) ? reply.map(decode) : reply instanceof Uint8Array ? new TextDecoder().decode(reply) : reply);
    return window.trilith.ask(...line.split(' ')).then(decode, ({ message }) => message);
  }, line);

export const act = (page, action) => page.evaluate((action) => window.trilith.act(action), action);

/** Removes the load and the network delay, so that commands are answered at once. */
export const quiet = async (page) => {
  await ask(page, 'DBSIZE');
  await act(page, 'load 0');
  await act(page, 'delay 0');
  await hurry(page);
};
