// What a visitor sees and does first.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withBrowser } from '../web/harness.mjs';
import { count, until, view, visit } from './visit.mjs';

test('a picture and the first sentence are there before the ring is', () =>
  withBrowser(async ({ context, origin }) => {
    const page = await context.newPage();
    await page.route('**/*.wasm', () => {});
    await page.goto(`${origin}/www/index.html`);
    await page.getByRole('heading', { name: 'A real five-node database is running in this tab.' }).waitFor();
    await page.locator('.ring svg').waitFor();
    const box = await page.locator('.ring svg').boundingBox();
    assert.ok(box.width > 200 && box.height > 200);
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
