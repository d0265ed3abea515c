// The application is for everyone: by keyboard alone, by ear, on a small screen, without motion.
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import { until, view, visit } from './visit.mjs';

const axe = createRequire(import.meta.url).resolve('axe-core/axe.min.js');
const VIEWS = ['Watch', 'Follow a request', 'Inside a node', 'Break it', 'Command line'];

const serious = async (page) => {
  const { violations } = await page.evaluate(() => window.axe.run());
  const found = violations.filter(({ impact }) => impact === 'serious' || impact === 'critical');
  return found.map(({ id, nodes }) => `${id}: ${nodes.map(({ target, failureSummary }) => `${target} ${failureSummary}`).join('; ')}`);
};

for (const colorScheme of ['light', 'dark']) {
  test(`axe-core has no serious findings, ${colorScheme}`, () =>
    visit(async (page) => {
      await page.addScriptTag({ path: axe });
      for (const name of VIEWS) {
        await view(page, name);
        assert.deepEqual(await serious(page), [], name);
      }
      await page.keyboard.press('Escape');
      await page.getByRole('button', { name: 'Help' }).click();
      assert.deepEqual(await serious(page), [], 'Help');
    }, { media: { colorScheme } }));
}

test('a whole visit by keyboard alone', () =>
  visit(async (page) => {
    const press = (...keys) => keys.reduce((before, key) => before.then(() => page.keyboard.press(key)), Promise.resolve());
    /** Moves on until the focus is on a button or a field of that name. */
    const reach = async (name) => {
      for (let at = 0; at < 80; at++) {
        await press('Tab');
        const found = await page.evaluate(() => document.activeElement.getAttribute('aria-label') ?? document.activeElement.textContent);
        if (found.trim().startsWith(name)) return;
      }
      assert.fail(`${name} is not reached by Tab`);
    };
    await press('2', 'k');
    await page.getByText('Node 2 was killed.').waitFor();
    await press('k');
    await page.getByText('Node 2 is up.').waitFor();
    await press('3', 'p');
    await page.getByText('Network partition: node 3 cannot reach the other nodes.').waitFor();
    await press('p');
    await page.getByText('Network partition healed.').waitFor();
    await press('Space');
    await page.getByRole('button', { name: 'Resume', exact: true }).waitFor();
    await press('.', 'Space', '?');
    await page.getByRole('dialog', { name: 'Help' }).waitFor();
    await press('Escape');
    await reach('Follow a request');
    await press('Enter');
    await reach('Send');
    await press('Enter');
    await page.locator('.way li').first().waitFor();
    await reach('Command line');
    await press('Enter');
    await reach('Command');
    await page.keyboard.type('SE');
    await press('Tab');
    await page.keyboard.type('a b');
    await press('Enter');
    await page.locator('.terminal').getByText('OK').waitFor();
  }));

test('who wants no motion sees the way of a request at once', () =>
  visit(async (page) => {
    await view(page, 'Follow a request');
    await page.getByRole('button', { name: 'Send' }).click();
    await page.locator('.way li').first().waitFor();
    assert.equal(await page.locator('.way li:not(.done)').count(), 0);
  }, { media: { reducedMotion: 'reduce' } }));

test('nothing is wider than a small screen', () =>
  visit(async (page) => {
    for (const name of VIEWS) {
      await view(page, name);
      const wide = await page.evaluate(() => document.documentElement.scrollWidth);
      assert.ok(wide <= 360, `${name} is ${wide} px wide`);
    }
    await until('the ring is live', () => page.getByRole('button', { name: /^Node 1, running/ }).isVisible());
  }, { size: { width: 360, height: 740 } }));
