// What a visitor sees and does first.
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { test } from 'node:test';
import { withBrowser } from '../web/harness.mjs';
import { count, until, view, visit } from './visit.mjs';

test('the first picture and what Trilith is need neither the module nor the scripts', () =>
  withBrowser(async ({ context, origin }) => {
    for (const withheld of ['**/assets/*.js', '**/*.wasm']) {
      const page = await context.newPage();
      await page.route(withheld, () => {});
      await Promise.all([page.waitForRequest(withheld), page.goto(`${origin}/www/index.html`, { waitUntil: 'commit' })]);
      await page.getByRole('heading', { name: 'A real five-node database is running in this tab.' }).waitFor();
      await page.getByText('Trilith is a Redis-compatible key-value store').waitFor();
      await page.getByText('Loading the engine').waitFor();
      await page.waitForFunction(() => performance.getEntriesByName('first-contentful-paint').length > 0);
      const box = await page.locator('.ring svg').boundingBox();
      assert.ok(box.width > 200 && box.height > 200);
      assert.deepEqual(await page.locator('.ring svg text').allTextContents(), ['1', '2', '3', '4', '5']);
    }
  }));

test('a module that fails to load is reported, and the install commands are still those of README.md', () =>
  withBrowser(async ({ context, origin }) => {
    const page = await context.newPage();
    await page.route('**/*.wasm', (route) => route.abort());
    await page.goto(`${origin}/www/index.html`);
    await page.getByText('The cluster could not start.').waitFor();
    await page.getByRole('button', { name: 'How to get it' }).click();
    await page.getByRole('heading', { name: 'Get Trilith' }).waitFor();
    const commands = await page.locator('.install code').allTextContents();
    const readme = await readFile(new URL('../../../README.md', import.meta.url), 'utf8');
    assert.equal(commands.length, 4);
    assert.deepEqual(commands.filter((command) => !readme.includes(command)), []);
  }));

test('writes flow; a node is killed, others take over, and nothing is lost', () =>
  visit(async (page) => {
    const before = await count(page, 'acknowledged');
    await until('more is acknowledged', async () => (await count(page, 'acknowledged')) > before + 20);
    await page.getByRole('button', { name: 'Kill a node' }).click();
    await page.getByText(/^Node \d was killed\.$/).waitFor();
    await page.getByText(/took over \d+ ranges? within/).waitFor();
    const then = await count(page, 'acknowledged');
    await until('writes go on', async () => (await count(page, 'acknowledged')) > then + 20);
    await page.getByRole('button', { name: /^Restart node \d$/ }).click();
    await page.getByText(/^Node \d is up\.$/).waitFor();
    assert.equal(await count(page, 'lost'), 0);
  }));

test('a request is followed from its hash to its answer', () =>
  visit(async (page) => {
    await view(page, 'Follow a request');
    await page.getByRole('button', { name: 'Send' }).click();
    const steps = page.locator('.way li');
    await steps.first().waitFor();
    const names = await steps.locator('b').allTextContents();
    assert.deepEqual(names, ['Hash', 'Range', 'Leader', 'WAL', 'Replicate', 'Quorum', 'Apply', 'Reply']);
    await page.getByRole('slider', { name: 'Timeline' }).press('End');
    await page.locator('.way li.done').filter({ hasText: 'Reply' }).waitFor();
    const hops = page.getByRole('group', { name: 'Message sequence diagram' }).getByRole('button');
    assert.ok((await hops.count()) >= 4, 'two copies go out, and two answers come back');
    await hops.filter({ hasText: 'append' }).first().press('Enter');
    await page.getByRole('region', { name: 'Message' }).getByText(/SET my:name Alex/).waitFor();

    await page.getByRole('radio', { name: 'GET' }).check();
    await page.getByRole('button', { name: 'Send' }).click();
    await page.locator('.way').getByText('“Alex”').waitFor();
    await page.getByText('hash table: hit').waitFor();
  }));

test('what a node is made of is shown, and changes under load', () =>
  visit(async (page) => {
    await view(page, 'Inside a node');
    const slots = page.getByRole('img', { name: /slots in use$/ });
    const before = await slots.getAttribute('aria-label');
    await until('more slots are in use', async () => (await slots.getAttribute('aria-label')) !== before);
    await page.getByText('Memtable', { exact: true }).waitFor();
  }));
