// Visits every view and dialog of the console with sample data, for the accessibility test and the screenshots.
import { choose, click, times } from './console.mjs';
import { until, view } from './visit.mjs';

const ORDER = { id: 1042, status: 'shipped', items: [{ sku: 'tea-500', name: '煎茶 green tea', quantity: 2, price: 12.5 }], gift: false, coupon: null };
const SAMPLE = [
  `SET order:1042 '${JSON.stringify(ORDER)}' EX 86400`,
  `MSET ${times(600, (n) => `session:${n} x`).join(' ')} ${times(40, (n) => `cache:page:${n} x`).join(' ')}`,
  `HSET user:1 plan pro locale en-GB logins 214 otp 492817 last-order '${JSON.stringify(ORDER)}'`,
  'HEXPIRE user:1 900 FIELDS 1 otp', 'HSET user:2 plan free', 'SADD tags tea coffee', 'RPUSH jobs resize notify', 'PFADD visitors a b c d e f g h',
  'SETBIT bitmap 140000 1',
  `ZADD scores ${times(60, (n) => `${n * 12.5} player:${n}`).join(' ')}`,
  ...times(6, (n) => `XADD events * type purchase order ${1040 + n}`),
  'XGROUP CREATE events billing 0', 'XGROUP CREATE events shipping 0', 'XREADGROUP GROUP billing worker-1 COUNT 3 STREAMS events >',
  'CONFIG SET slowlog-log-slower-than 0', 'ZRANGE scores 0 -1', 'CONFIG SET slowlog-log-slower-than 10000',
];

const tourKeys = async (page, show) => {
  const select = (name) => page.getByTitle(name, { exact: true }).click();
  const dialog = async (button, name, text) => {
    await click(page, button);
    await show(name, text);
    await click(page, 'Close');
  };
  await view(page, 'Keys');
  for (const folder of [/^order:/, /^user:/]) await click(page, folder);
  await show('tree', 'hash');
  await dialog('Bulk delete', 'bulk-delete', /^Found \d+ keys\.$/);
  await dialog('New key', 'new-key', 'Escapes');
  await choose(page, 'Largest');
  await show('largest', /^Measured .* keys\.$/);
  await choose(page, 'Tree');
  for (const [key, name, text] of [['order:1042', 'json', 'shipped'], ['visitors', 'hex', 'HYLL'], ['scores', 'zset', 'player:0'], ['user:1', 'hash', 'otp']]) {
    await select(key);
    await show(name, text);
  }
  await dialog(/^\{"id"/, 'element', 'Hex');
  await select('bitmap');
  await dialog('Edit value', 'edit', 'Clear all pages');
  await select('events');
  await show('stream', 'purchase');
  await choose(page, 'Consumer groups');
  await show('groups', 'Deliveries');
};

/** Calls `inspect` with the name of each state, which must leave the viewport wide. */
export const tour = async (page, cli, inspect) => {
  const show = async (name, text) => {
    await page.getByText(text).filter({ visible: true }).first().waitFor();
    await inspect(name);
  };
  const enter = async (line) => {
    await page.getByRole('textbox', { name: 'Command' }).fill(line);
    await page.keyboard.press('Enter');
  };
  cli(...SAMPLE);
  await show('nodes', 'Rebalancing');
  await tourKeys(page, show);
  await view(page, 'Command line');
  await page.getByRole('button', { name: 'GET', exact: true }).waitFor();
  for (const line of ['help', 'help hset', 'LRANGE jobs 0 -1', 'INCR jobs', 'BLPOP idle 0']) await enter(line);
  await show('command-line', 'WRONGTYPE');
  await click(page, 'Cancel');
  await view(page, 'Explain');
  await enter('GET order:1042');
  await show('explain', 'hashes to slot');
  await enter(`GET session:${'f'.repeat(64)}`);
  await show('explain-long-key', /f{64} hashes to slot/);
  await view(page, 'Load');
  await page.locator('canvas').nth(1).waitFor();
  await inspect('load');
  await view(page, 'Slow log');
  await show('slow-log', /, node 1, from/);
  await view(page, 'Trace');
  await click(page, 'Start tracing');
  await until('a command is traced', () => cli('HGET user:1 plan') && page.getByText('HGET').count());
  await inspect('trace');
};
