// The console against three real nodes, of which one is killed.
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import { withBrowser } from '../web/harness.mjs';
import { withNodes } from './nodes.mjs';
import { view } from './visit.mjs';

const PATIENCE_MS = 60_000;
/** Copies are made a few at a time. */
const SETTLED_MS = 240_000;
const VIEWS = ['Nodes', 'Load', 'Trace', 'Slow log', 'Keys', 'Command line', 'Explain'];

/** Gives `use` the console that the first node serves, of three by default. */
const look = (use, options, count) =>
  withNodes((nodes) => withBrowser(async ({ context, origin }) => {
    const page = await context.newPage();
    const errors = [];
    page.on('pageerror', (error) => errors.push(error.message));
    page.setDefaultTimeout(PATIENCE_MS);
    await page.goto(nodes[0].http);
    assert.match(await page.title(), /console/, 'the program was built before the console was: `npm run console` in www, then cargo');
    await use(page, { context, nodes, origin });
    assert.deepEqual(errors, []);
  }), options, count);

const ask = async (page, line, answer) => {
  await page.getByRole('textbox', { name: 'Command' }).fill(line);
  await page.keyboard.press('Enter');
  await page.locator('.terminal li').filter({ hasText: line }).last().getByText(answer).waitFor();
};

const stateOf = (page, node) => page.locator(`[data-node="${node}"] [data-state]`);

const replication = (page) => page.getByRole('region', { name: 'Replication' });

/** Waits until one setting is in effect for every range, and checks what is shown as configured. */
const awaitQuorums = async (page, configured, effective) => {
  await page.locator('[data-quorum=effective]').filter({ hasText: new RegExp(`^${effective}$`) }).waitFor({ timeout: SETTLED_MS });
  assert.equal(await page.locator('[data-quorum=configured]').textContent(), configured);
};

test('a single node shows that one replica is in effect and there is no redundancy', () =>
  look(async (page) => {
    await page.getByRole('heading', { name: 'Single node' }).waitFor();
    await awaitQuorums(page, 'N=3, W=2, R=2', 'N=1, W=1, R=1');
    assert.match(await replication(page).textContent(), /No redundancy\. This node holds the only replica .* Add 2 more nodes for N=3/);
  }, [], 1));

test('two nodes show that one replica votes and there is no redundancy', () =>
  look(async (page) => {
    await replication(page).getByText(/Add 1 more node for N=3/).waitFor();
    await page.getByText('Rebalancing: nothing to move').waitFor({ timeout: SETTLED_MS });
    await awaitQuorums(page, 'N=3, W=2, R=2', 'N=1, W=1, R=1');
    assert.match(await replication(page).textContent(), /No redundancy\. .* one voting replica\. The others are learners/);
  }, [], 2));

test('one of three nodes is killed: it is shown as down, and the rest goes on', () =>
  look(async (page, { nodes }) => {
    for (const { number } of nodes) await page.getByRole('button', { name: `Node ${number}, running` }).waitFor();
    await awaitQuorums(page, 'N=3, W=2, R=2', 'N=3, W=2, R=2');
    await page.getByText('Rebalancing: nothing to move').waitFor({ timeout: SETTLED_MS });
    assert.deepEqual(await replication(page).locator('p').allTextContents(), [], 'no warnings');

    await view(page, 'Command line');
    await page.getByRole('button', { name: 'GET', exact: true }).waitFor();
    await page.getByRole('textbox', { name: 'Command' }).fill('scanr');
    await page.keyboard.press('Tab');
    assert.equal(await page.getByRole('textbox', { name: 'Command' }).inputValue(), 'SCANRANGE ');
    for (let at = 0; at < 9; at++) await ask(page, `SET user:${at} Alex`, 'OK');

    await view(page, 'Nodes');
    process.kill(nodes[1].pid, 'SIGKILL');
    await stateOf(page, 2).getByText('down').waitFor();
    await page.getByRole('button', { name: 'Node 2, down' }).waitFor();
    await page.getByText('Node 2 is down.').waitFor();
    await replication(page).getByText('Degraded. A voting replica is down in 256 of 256 ranges.').waitFor();
    await page.getByText(/^Nodes? .* took over \d+ ranges?\.$/).first().waitFor();
    assert.equal(await stateOf(page, 3).textContent(), 'active');

    await view(page, 'Command line');
    for (let at = 0; at < 9; at++) await ask(page, `GET user:${at}`, '"Alex"');
    await view(page, 'Keys');
    // Whoever masters them, they are in their order.
    await page.getByRole('button', { name: /^user:8/ }).waitFor();
    assert.deepEqual(await page.locator('.found code').allTextContents(), Array.from({ length: 9 }, (_, at) => `user:${at}`));
    await page.getByRole('button', { name: /^user:3/ }).click();
    await page.getByRole('region', { name: 'Value' }).getByText('"Alex"').waitFor();
    await view(page, 'Explain');
    await page.getByRole('textbox', { name: 'Command' }).fill('GET user:3');
    await page.keyboard.press('Enter');
    await page.locator('.way').getByText(/^found, 4 bytes/).waitFor();

    process.kill(nodes[0].pid, 'SIGKILL');
    await page.getByRole('alert').getByText(/^Cannot reach the node/).waitFor();
  }));

test('a password is asked for, and other sites are kept out', () =>
  look(async (page, { context, nodes, origin }) => {
    await page.getByRole('textbox', { name: 'Password' }).fill('wrong');
    await page.keyboard.press('Enter');
    await page.getByRole('alert').getByText(/WRONGPASS/).waitFor();
    await page.getByRole('textbox', { name: 'Password' }).fill('secret');
    await page.keyboard.press('Enter');
    await page.getByRole('button', { name: 'Node 3, running' }).waitFor();

    const other = await context.newPage();
    await other.goto(`${origin}/`);
    const came = await other.evaluate((url) => new Promise((resolve) => {
      const socket = new WebSocket(url);
      socket.onopen = () => resolve('in');
      socket.onerror = () => resolve('not in');
    }), `${nodes[0].http.replace('http', 'ws')}resp`);
    assert.equal(came, 'not in');
  }, ['--', '--requirepass', 'secret']));

test('the console is for everyone', () =>
  look(async (page) => {
    const axe = await readFile(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');
    await page.getByRole('button', { name: 'Node 1, running' }).waitFor();
    // The page lets no scripts in but its own: this one comes from outside of it.
    await page.evaluate(`${axe}; undefined`);
    for (const colorScheme of ['light', 'dark']) {
      await page.emulateMedia({ colorScheme });
      for (const name of VIEWS) {
        await view(page, name);
        const { violations } = await page.evaluate(() => window.axe.run());
        const found = violations.filter(({ impact }) => impact === 'serious' || impact === 'critical');
        assert.deepEqual(found.map(({ id, nodes }) => `${id}: ${nodes.map(({ target, failureSummary }) => `${target} ${failureSummary}`)}`), [], `${name}, ${colorScheme}`);
      }
    }
    await page.setViewportSize({ width: 360, height: 740 });
    for (const name of VIEWS) {
      await view(page, name);
      const wide = await page.evaluate(() => document.documentElement.scrollWidth);
      assert.ok(wide <= 360, `${name} is ${wide} px wide`);
    }
  }));

test('every type is shown with its elements, as text', () =>
  look(async (page) => {
    const keys = [
      ['HSET a name <b>Alex</b>', 'hash, 1 field', ['"name"', '"<b>Alex</b>"']],
      ['RPUSH b x y', 'list, 2 elements', ['0', '"x"', '1', '"y"']],
      ['SADD c x', 'set, 1 member', ['"x"']],
      ['ZADD d 1.5 x inf y', 'zset, 2 members', ['"x"', '1.5', '"y"', 'Infinity']],
      ['XADD e 1-1 f v', 'stream, 1 entry', ['1-1', '"f" "v"']],
    ];
    await page.getByRole('button', { name: 'Node 3, running' }).waitFor();
    await view(page, 'Command line');
    for (const [line] of keys) await ask(page, line, /^(\(integer\) \d|"1-1")$/);
    await view(page, 'Keys');
    const value = page.getByRole('region', { name: 'Value' });
    for (const [, summary, cells] of keys) {
      await page.getByRole('button', { name: summary }).click();
      await value.getByText(summary).waitFor();
      await value.locator('table').waitFor();
      assert.deepEqual(await value.locator('td').allTextContents(), cells);
    }
  }));
