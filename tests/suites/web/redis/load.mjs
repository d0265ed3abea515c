// Writers that run through a hand-over, and the check that no write was lost, repeated or reordered.
import assert from 'node:assert/strict';
import { call, until } from './page.mjs';

/** Appends increasing numbers to a list, without waiting for replies, so that some are issued while there is no owner. */
export const startWriter = (page, key) =>
  page.evaluate((key) => {
    const writer = (window.writer = { key, calls: [], lastAcknowledged: -1 });
    const push = (number) => server.call('RPUSH', key, number).then(() => (writer.lastAcknowledged = number));
    writer.timer = setInterval(() => writer.calls.push(outcome(push(writer.calls.length))), 5);
  }, key);

/** Waits until writes that are issued from now on have been acknowledged. */
export const progress = async (page) => {
  const issued = await page.evaluate(() => writer.calls.length);
  await until(async () => (await page.evaluate(() => writer.lastAcknowledged)) > issued + 10);
};

/** Stops the writer and checks its list. Returns how many writes were `unknown`. */
export const checkWriter = async (page) => {
  const [key, ...outcomes] = await page.evaluate(() => {
    clearInterval(writer.timer);
    return Promise.all([writer.key, ...writer.calls]);
  });
  const stored = (await call(page, 'LRANGE', key, 0, -1)).map(Number);
  const expected = outcomes.flatMap((outcome, number) => (outcome !== 'unknown' ? [outcome] : stored.includes(number) ? [number] : []));
  assert.deepEqual(stored, expected);
  return outcomes.filter((outcome) => outcome === 'unknown').length;
};
