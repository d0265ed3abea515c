// What outlives a visit: the visitor's own keys, and a run as a link.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { open, until, view, visit } from './visit.mjs';

test('what was acknowledged is there after a reload in mid-write', () =>
  visit(async (page) => {
    await page.evaluate(() => {
      window.acknowledged = [];
      void (async () => {
        for (let at = 0; ; at++) {
          await window.trilith.ask('SET', `mine:${at}`, `value ${at}`);
          window.acknowledged.push(at);
        }
      })();
    });
    await until('some are acknowledged', () => page.evaluate(() => window.acknowledged.length >= 5));
    const acknowledged = await page.evaluate(() => window.acknowledged);
    await page.reload();
    await open(page);
    await page.getByText(/Restored \d+ keys from your last visit/).waitFor();
    for (const at of acknowledged) {
      const value = await page.evaluate(async (at) => (await window.trilith.store()).get(`mine:${at}`), at);
      assert.equal(value, `value ${at}`);
    }
    await view(page, 'Command line');
    await page.getByRole('textbox', { name: 'Command' }).fill('GET mine:0');
    await page.keyboard.press('Enter');
    await page.locator('.terminal').getByText('"value 0"').waitFor();
  }));

test('what cannot be kept is said', () =>
  visit(async (page) => {
    await view(page, 'Command line');
    const send = async (command) => {
      await page.getByRole('textbox', { name: 'Command' }).fill(command);
      await page.keyboard.press('Enter');
    };
    await send('SET mine yours');
    const forget = page.getByRole('button', { name: 'Clear saved keys' });
    await until('the key is kept', () => forget.isEnabled());
    // As when somebody clears what sites have stored.
    await page.evaluate(async () => {
      for (const { name } of await indexedDB.databases()) indexedDB.deleteDatabase(name);
    });
    await send('SET other yours');
    await page.locator('.terminal .bad').getByText(/could not be saved in this browser: .*another tab is deleting/).waitFor();
    await forget.click();
    await page.getByRole('alert').getByText(/another tab is deleting/).waitFor();
  }));

test('a link does the run again, to the same trace', () =>
  visit(async (page, { context }) => {
    await page.keyboard.press('2');
    await page.keyboard.press('Alt+k');
    await page.getByText(/took over \d+ ranges? within/).waitFor();
    await page.getByRole('button', { name: 'Share' }).click();
    const hash = await page.locator('[data-trace-hash]').textContent();
    const link = await page.getByRole('textbox', { name: 'Link' }).inputValue();
    assert.match(link, /#run=.*kill\+2/);

    const other = await context.newPage();
    await other.goto(link);
    await open(other);
    await other.getByRole('button', { name: 'Resume', exact: true }).waitFor({ timeout: 60_000 });
    const again = await other.evaluate(() => window.trilith.record());
    assert.equal(again.traceHash, hash);
  }));

test('the collection that a command names is shown, as text', () =>
  visit(async (page) => {
    await view(page, 'Command line');
    await page.getByRole('textbox', { name: 'Command' }).fill('ZADD my:scores 1.5 <b>Alex</b>');
    await page.keyboard.press('Enter');
    const value = page.getByRole('region', { name: 'Value' });
    await value.getByText('zset, 1 member').waitFor();
    assert.deepEqual(await value.locator('td').allTextContents(), ['"<b>Alex</b>"', '1.5']);
  }));
