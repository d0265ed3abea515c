// The key browser while leaders change. In cluster mode SCAN then skips ranges without an error.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { awaitBalance, click, expectTexts, rangesLed, search, times, withConsole } from './console.mjs';
import { until, view } from './visit.mjs';

const KEYS = times(300, (n) => `k:${n}`);

/** Returns a function that delays the first SCAN on the third connection to send one, and resolves to its release. */
const interceptScans = async (page) => {
  let onScan;
  await page.routeWebSocket(/resp/, (socket) => {
    const server = socket.connectToServer();
    let sent = Promise.resolve();
    socket.onMessage((message) => {
      const delay = message.includes('\r\nSCAN\r\n') && onScan?.(socket);
      sent = Promise.all([sent, delay]).then(() => server.send(message));
    });
  });
  await page.reload();
  return () => new Promise((resolve) => {
    const sockets = new Set();
    onScan = (socket) => {
      if (sockets.add(socket).size < 3) return undefined;
      onScan = undefined;
      return new Promise(resolve);
    };
  });
};

const whilePaused = async (nodes, work) => {
  for (const { pid } of nodes) process.kill(pid, 'SIGSTOP');
  try {
    await work();
  } finally {
    for (const { pid } of nodes) process.kill(pid, 'SIGCONT');
  }
};

test('no list is shown as complete unless it is', (context) =>
  withConsole(async (page, { cli, nodes }) => {
    const delayLastScan = await interceptScans(page);
    const takeover = () => until('two nodes lead every range', () => nodes.slice(0, 2).flatMap(rangesLed).length === 256);
    const step = (name, run) => context.test(name, { timeout: 600_000 }, async () => {
      await page.goto(nodes[0].http);
      await awaitBalance(page);
      await until('the keys are written', () => cli(`MSET ${KEYS.join(' x ')} x`) === 'OK');
      await view(page, 'Keys');
      await page.getByText('300 keys').waitFor();
      await run();
    });

    await step('a search finds the keys of ranges that move to nodes it has already scanned', async () => {
      const [release] = await Promise.all([delayLastScan(), search(page, 'k?*')]);
      const before = rangesLed(nodes[2]);
      await whilePaused([nodes[2]], takeover);
      await until('the node has stepped down', () => !rangesLed(nodes[2]).some((range) => before.includes(range)));
      release();
      assert.equal(await page.getByText(/^Found \d+ keys?\.$/).textContent(), 'Found 300 keys.');
    });

    await step('a search does not wait for a frozen node', async () => {
      const [release] = await Promise.all([delayLastScan(), search(page, 'k?*')]);
      await whilePaused([nodes[2]], async () => {
        release();
        assert.equal(await page.getByText(/^Found \d+ keys?\.$/).textContent(), 'Found 300 keys.');
      });
    });

    await step('without a quorum the tree warns and has no total, and it recovers by itself', async () => {
      await whilePaused(nodes.slice(1), async () => {
        await page.getByText('Keys may be missing').waitFor();
        await page.getByText('All keys are unavailable').waitFor();
        await expectTexts(page.locator('.total'), ['']);
      });
      await page.getByText('Keys may be missing').waitFor({ state: 'hidden' });
      await expectTexts(page.locator('.folder span'), ['300']);
    });

    await step('a bulk delete continues when a node is killed', async () => {
      await click(page, 'Bulk delete');
      await page.getByText('Found 300 keys.').waitFor();
      await page.getByLabel('to confirm').fill('delete');
      const [release] = await Promise.all([delayLastScan(), click(page, 'Delete keys')]);
      process.kill(nodes[2].pid, 'SIGKILL');
      await takeover();
      release();
      assert.equal(await page.getByText(/^Deleted \d+ keys?\.$/).textContent(), 'Deleted 300 keys.');
      assert.equal(cli(`EXISTS ${KEYS.join(' ')}`), '(integer) 0');
    });
  }, ['--mode', 'cluster']));
