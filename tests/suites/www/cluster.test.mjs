// The console against three real nodes, of which one is killed.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { awaitBalance, expectTexts, SETTLED_MS, withConsole } from './console.mjs';
import { view } from './visit.mjs';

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
  withConsole(async (page) => {
    await page.getByRole('heading', { name: 'Single node' }).waitFor();
    await awaitQuorums(page, 'N=3, W=2, R=2', 'N=1, W=1, R=1');
    assert.match(await replication(page).textContent(), /No redundancy\. This node holds the only replica .* Add 2 more nodes for N=3/);
  }, [], 1));

test('two nodes show that one replica votes and there is no redundancy', () =>
  withConsole(async (page) => {
    await replication(page).getByText(/Add 1 more node for N=3/).waitFor();
    await page.getByText('Rebalancing: nothing to move').waitFor({ timeout: SETTLED_MS });
    await awaitQuorums(page, 'N=3, W=2, R=2', 'N=1, W=1, R=1');
    assert.match(await replication(page).textContent(), /No redundancy\. .* one voting replica\. The others are learners/);
  }, [], 2));

test('one of three nodes is killed: it is shown as down, and the rest goes on', () =>
  withConsole(async (page, { nodes }) => {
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
    assert.equal(await page.locator('[data-node]').first().getAttribute('data-node'), '2');
    assert.match(await page.title(), /^1 node down/);

    await view(page, 'Command line');
    for (let at = 0; at < 9; at++) await ask(page, `GET user:${at}`, '"Alex"');
    await view(page, 'Keys');
    assert.match(await page.getByRole('main').textContent(), /^Node 2 \(\S+\) is down\./, 'every view begins with the failure');
    await page.getByRole('radio', { name: 'List' }).check();
    await expectTexts(page.locator('.entry code'), Array.from({ length: 9 }, (_, at) => `user:${at}`));
    await page.getByRole('button', { name: /^user:3/ }).click();
    await page.getByRole('region', { name: 'Value' }).getByText('Alex').waitFor();
    await view(page, 'Explain');
    await page.getByRole('textbox', { name: 'Command' }).fill('GET user:3');
    await page.keyboard.press('Enter');
    await page.locator('.way').getByText(/^found, 4 bytes/).waitFor();

    process.kill(nodes[0].pid, 'SIGKILL');
    await page.getByRole('alert').getByText(/^Cannot reach the node/).waitFor();
  }));

test('a node that is not ready is shown with its condition and its reason', () =>
  withConsole(async (page, { nodes }) => {
    await awaitBalance(page);
    for (const { pid } of nodes.slice(1)) process.kill(pid, 'SIGKILL');
    await stateOf(page, 1).getByText('no majority').waitFor();
    await page.getByRole('alert').getByText(/^Node 1 .* is not ready: no majority: 1 of 3 members are reachable\.$/).waitFor();
  }));

test('a password is asked for, and other sites are kept out', () =>
  withConsole(async (page, { context, nodes, origin }) => {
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
