// Whatever is broken, the checker's verdict is what N, W and R promise.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { hurry, until, view, visit } from './visit.mjs';

const verdict = (page) => page.evaluate(() => window.trilith.check());
const stateOf = (page, node) => page.evaluate(async (node) => (await window.trilith.inspect(node)).state, node);

test('each kind of breakage can be done by hand, and leaves the verdict green', () =>
  visit(async (page) => {
    await hurry(page);
    const bar = page.getByRole('group', { name: 'Node 2', exact: true });
    await page.getByRole('button', { name: /^Node 2,/ }).click();
    await bar.getByRole('button', { name: 'Kill' }).click();
    await until('it is dead', async () => (await stateOf(page, 2)) === 'dead');
    await bar.getByRole('button', { name: 'Restart' }).click();
    await until('it runs', async () => (await stateOf(page, 2)) === 'running');
    await bar.getByRole('button', { name: 'Pause node' }).click();
    await until('it stands still', async () => (await stateOf(page, 2)) === 'paused');
    await bar.getByRole('button', { name: 'Resume node' }).click();
    await until('it goes on', async () => (await stateOf(page, 2)) === 'running');
    await bar.getByRole('button', { name: 'Isolate' }).click();
    await page.getByText('Network partition: node 2 cannot reach the other nodes.').waitFor();
    await bar.getByRole('button', { name: 'Heal network' }).click();
    await page.getByText('Network partition healed.').waitFor();

    await view(page, 'Break it');
    for (const name of ['Max network delay', 'Packet loss', 'Node 2 clock skew']) {
      await page.getByRole('slider', { name }).press('ArrowRight');
    }
    await until('the sliders are heard', () => page.evaluate(async () => (await window.trilith.inspect(2)).skewMs === 100));
    await page.getByRole('button', { name: 'Add a node' }).click();
    await page.getByRole('button', { name: /^Node 6, running/ }).waitFor();
    await page.getByText(/of ranges change leader in going from 5 to 6 nodes/).waitFor();
    const { green, lost, stale, acknowledged } = await verdict(page);
    assert.deepEqual([green, lost, stale], [true, 0, 0]);
    assert.ok(acknowledged > 0);
  }));

test('a wiped disk is said to cost what it may cost, before it is done', () =>
  visit(async (page) => {
    const asked = [];
    page.on('dialog', (dialog) => {
      asked.push(dialog.message());
      return dialog.dismiss();
    });
    await page.getByRole('button', { name: /^Node 3,/ }).click();
    await page.keyboard.press('Alt+k');
    await page.getByRole('button', { name: /^Node 2,/ }).click();
    await page.getByRole('button', { name: 'Wipe disk' }).click();
    await until('the price is named', () => asked.length > 0);
    assert.match(asked[0], /acknowledged writes may be lost/);
    assert.equal(await stateOf(page, 2), 'running');
  }));

test('green stays green under a monkey for a minute', () =>
  visit(async (page) => {
    let seed = 20;
    const draw = (most) => {
      seed = (seed * 48_271) % 2_147_483_647;
      return seed % most;
    };
    await hurry(page);
    await page.evaluate(() => window.trilith.act('load 80 40 hot 30 16'));
    const end = Date.now() + 60_000;
    let pressed = 0;
    while (Date.now() < end) {
      await page.keyboard.press(String(1 + draw(5)));
      await page.keyboard.press(['Alt+k', 'Alt+k', 'Alt+p'][draw(3)]);
      pressed += 1;
      await page.waitForTimeout(200 + draw(1500));
    }
    // Once everybody is back, nothing can be missing because it is away.
    await page.evaluate(async () => {
      await window.trilith.act('heal');
      for (const { number, state } of window.trilith.frame().nodes()) {
        if (state === 'dead') await window.trilith.act(`restart ${number}`);
      }
    });
    await until('every range has a leader', () => page.evaluate(() => window.trilith.frame().leaderless === 0));
    const { green, violations, lost, stale, acknowledged } = await verdict(page);
    assert.deepEqual({ green, violations, lost, stale }, { green: true, violations: [], lost: 0, stale: 0 });
    assert.ok(pressed > 20 && acknowledged > 10, `${pressed} keys, ${acknowledged} writes`);
  }));

test('3 1 1 loses an acknowledged write in its scenario, and shows it', () =>
  visit(async (page) => {
    await view(page, 'Break it');
    await page.getByRole('button', { name: 'Weak quorums' }).click();
    await hurry(page);
    const red = page.locator('[data-green=false]');
    await red.waitFor({ timeout: 180_000 });
    assert.match(await red.textContent(), /\d acknowledged writes? lost/);
  }));
