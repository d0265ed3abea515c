// The application is for everyone: by keyboard alone, by ear, on a small screen, without motion.
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import { eachView, VIEWS } from './views.mjs';
import { ask, quiet, until, view, visit } from './visit.mjs';

const axe = createRequire(import.meta.url).resolve('axe-core/axe.min.js');

const findings = async (page) => {
  const { violations } = await page.evaluate(() => window.axe.run({ resultTypes: ['violations'] }));
  return violations.map(({ id, nodes }) => `${id}: ${nodes.map(({ target, failureSummary }) => `${target} ${failureSummary}`).join('; ')}`);
};

test('axe-core has no findings in any view, at 390 and 1440 px, light and dark', () =>
  visit(async (page) => {
    await page.addScriptTag({ path: axe });
    const found = [];
    await eachView(page, async (name) => {
      for (const colorScheme of ['dark', 'light']) {
        await page.emulateMedia({ colorScheme });
        await page.locator(`html[data-theme=${colorScheme}]`).waitFor();
        for (const width of [390, 1440]) {
          await page.setViewportSize({ width, height: 900 });
          for (const finding of await findings(page)) found.push(`${name}, ${width} px, ${colorScheme}: ${finding}`);
        }
      }
    });
    assert.deepEqual(found, []);
  }, { media: { reducedMotion: 'reduce' } }));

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
    await press('2', 'Alt+k');
    await page.getByText('Node 2 was killed.').waitFor();
    await press('Alt+k');
    await page.getByText('Node 2 is up.').waitFor();
    await press('3', 'Alt+p');
    await page.getByText('Network partition: node 3 cannot reach the other nodes.').waitFor();
    await press('Alt+p');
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

test('long keys and values do not widen the page, and long UTF-8 stays text', () =>
  visit(async (page) => {
    await view(page, 'Command line');
    await quiet(page);
    const long = '€'.repeat(1000);
    await ask(page, `SET ${'k'.repeat(300)} ${long}`);
    await ask(page, `RPUSH list ${long}`);
    await page.locator('.kept li').waitFor();
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360);
    assert.equal(await page.getByLabel('Output').evaluate((list) => list.scrollWidth - list.clientWidth), 0);
    assert.match(await page.locator('.elements td').last().textContent(), /^"€+" …$/);
    assert.match(await page.locator('.kept li span').textContent(), /^€+…$/);
    await view(page, 'Inside a node');
    for (let key = 0; key < 12; key++) await ask(page, `SET key:${key} ${'v'.repeat(80)}`);
    await page.locator('.tail').getByText(/v{80}/).first().waitFor();
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360);
  }, { size: { width: 360, height: 740 } }));

test('a phone that is turned and turned back regains its width, with every tab in sight', () =>
  visit(async (page, { context }) => {
    const device = await context.newCDPSession(page);
    for (const name of VIEWS) {
      await view(page, name);
      if (name === 'Break it') await page.locator('.charts canvas').first().waitFor();
      for (const [width, height] of [[844, 390], [390, 844]]) {
        await device.send('Emulation.setDeviceMetricsOverride', { width, height, mobile: true, deviceScaleFactor: 1 });
        // Charts follow the layout one frame later.
        await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
        await until(`${name} is ${width} px wide`, async () => (await page.evaluate(() => document.documentElement.scrollWidth)) === width);
        const tabs = await page.locator('nav button').evaluateAll((tabs) => tabs.map((tab) => tab.getBoundingClientRect().toJSON()));
        assert.deepEqual(tabs.filter(({ left, right }) => left < 0 || right > width), [], name);
      }
    }
  }, { size: { width: 390, height: 844 } }));
