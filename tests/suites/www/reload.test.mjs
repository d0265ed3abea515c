// After a reload, the visitor's strings are as they were left.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ask, open, quiet, until, view, visit } from './visit.mjs';

const reload = async (page) => {
  await page.reload();
  await open(page);
  await quiet(page);
};

const run = async (page, ...lines) => {
  for (const line of lines) assert.match(String(await ask(page, line)), /^(OK|\d+)$/, line);
};

const savedKeys = (page) => page.evaluate(async () => Array.fromAsync((await window.trilith.store()).keys(), (key) => new TextDecoder().decode(key)));

test('a reload does not revive deleted, renamed or overwritten keys', () =>
  visit(async (page) => {
    await quiet(page);
    const removed = ['a', 'b', 'c', 'my:name', '{t}old', '{t}sorted', '{t}union'];
    for (const key of removed) await run(page, `SET ${key} 1`);
    assert.deepEqual(await savedKeys(page), removed);
    await run(page, 'DEL a b', 'UNLINK missing c', 'RENAME {t}old {t}new');
    await run(page, 'SADD {t}set 1', 'SORT {t}set STORE {t}sorted', 'SUNIONSTORE {t}union {t}set');
    await view(page, 'Follow a request');
    await page.getByRole('radio', { name: 'DEL' }).check();
    await page.getByRole('button', { name: 'Send' }).click();
    await page.locator('.way li').first().waitFor();
    // Sharing must not turn the reload into a replay.
    await page.getByRole('button', { name: 'Share' }).click();
    await page.locator('[data-trace-hash]').waitFor();
    await reload(page);
    await page.getByText('Restored 1 key from').waitFor();
    assert.equal(await ask(page, `EXISTS ${removed.join(' ')}`), 0);
    assert.equal(await ask(page, 'GET {t}new'), '1');

    await run(page, 'SELECT 1');
    for (const node of '12345') {
      await page.keyboard.press(node);
      await run(page, 'FLUSHALL');
    }
    assert.deepEqual(await savedKeys(page), []);
  }));

test('a reload keeps TTLs, and does not revive keys that expired in virtual or real time', () =>
  visit(async (page) => {
    await quiet(page);
    await run(page, 'SET long 1 EX 9000', 'SET persisted 1 EX 10', 'PERSIST persisted', 'SET virtual 1 EX 15');
    await page.getByRole('slider', { name: 'Speed' }).press('End');
    await until('the key expires in the cluster', async () => (await ask(page, 'EXISTS virtual')) === 0);
    assert.deepEqual(await savedKeys(page), ['long', 'persisted']);
    await quiet(page);
    await run(page, 'SET real 1 PX 1000');
    await page.getByRole('button', { name: 'Pause', exact: true }).click();
    await page.waitForTimeout(1000);
    await reload(page);
    assert.deepEqual(await ask(page, 'MGET virtual real'), [null, null]);
    assert.equal(await ask(page, 'TTL persisted'), -1);
    const ttl = await ask(page, 'TTL long');
    assert.ok(ttl > 8000 && ttl < 9000, `TTL ${ttl}`);
  }));

test('a reload keeps a HyperLogLog, a bitmap and every destination of a write', () =>
  visit(async (page) => {
    await quiet(page);
    await run(page, 'PFADD {t}a x y z', 'PFADD {t}b w', 'PFMERGE {t}b {t}a', 'COPY {t}b {t}c', 'MSET {t}d 1 {t}e 2', 'BITOP NOT {t}f {t}d');
    await run(page, 'SELECT 1', 'SET {t}e other');
    assert.deepEqual(await ask(page, 'MGET {t}d {t}e'), [null, 'other']);
    await reload(page);
    const replies = await Promise.all(['PFCOUNT {t}a', 'PFCOUNT {t}c', 'GET {t}e', 'BITCOUNT {t}f'].map((line) => ask(page, line)));
    assert.deepEqual(replies, [3, 4, '2', 5]);
  }));
