// The console's key browser. Cases share their nodes, and each begins with empty databases and a fresh page.
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { test } from 'node:test';
import { askNode, awaitBalance, choose, click, expectTexts, openKey, rangesLed, search, times, withConsole } from './console.mjs';
import { until, view } from './visit.mjs';

const { raw } = String;
const names = (page) => page.locator('.entry code');
const cells = (page) => page.locator('td.mono');
const value = (page) => page.locator('pre.value');
const mset = (keys) => `MSET ${keys.map((key) => `${key} x`).join(' ')}`;
const padded = (number) => String(number).padStart(3, '0');
const FUTURE = 4102444800;

/** Opens a dialog, fills it, and submits it. A function gets the old text. Waits for `error`, or else for success. */
const submit = async (page, button, texts = [], error = undefined) => {
  await click(page, button);
  const dialog = page.getByRole('dialog');
  for (const [index, text] of texts.entries()) {
    const field = dialog.getByRole('textbox').nth(index);
    await field.fill(typeof text === 'function' ? text(await field.inputValue()) : text);
  }
  await dialog.locator('[type=submit]').click();
  if (error) {
    await dialog.getByRole('alert').getByText(error).waitFor();
    await click(dialog, 'Cancel');
  }
  await dialog.waitFor({ state: 'hidden' });
};

/** These depend on how keys are spread over nodes. */
const DISTRIBUTED = {
  'the tree lists each key once, and skips over large folders': async (page, cli) => {
    cli(mset(['""', 'a', 'a:', 'a::x', 'a:1', raw`"\xff:\xff"`, 'z', ...times(1200, (n) => `big:${padded(n)}`), ...times(499, (n) => `c:${n}`), ...times(9, (n) => `d:${n}`)]));
    await view(page, 'Keys');
    await expectTexts(names(page), ['(empty)', 'a', 'a:', 'big:', 'c:', 'd:', 'z', raw`\xff:`]);
    await expectTexts(page.locator('.folder span'), ['3', '500+', '499', '9', '1']);
    await page.getByText('1,715 keys').waitFor();
    await page.getByRole('button', { name: /^a:/ }).press('ArrowRight');
    await click(page, /^\\xff:/);
    await expectTexts(page.locator('.tree ul code'), ['(empty)', '1', ':', raw`\xff`]);
    await search(page, 'c:1');
    await click(page, 'Show more');
    await expectTexts(names(page), times(499, (n) => `c:${n}`).filter((key) => key.startsWith('c:1')).sort());
  },

  'patterns and types filter the keys, and the largest come first': async (page, cli) => {
    cli(mset(times(30, (n) => `u:${n}:name`)), 'SETRANGE u:1:cart 9000 x', `RPUSH u:2:cart ${'x'.repeat(50_000)}`, 'SET u:3:cart x');
    await view(page, 'Keys');
    await choose(page, 'List');
    await search(page, 'u:*:cart');
    await expectTexts(names(page), ['u:1:cart', 'u:2:cart', 'u:3:cart']);
    await choose(page, 'Largest');
    await expectTexts(names(page), ['u:2:cart', 'u:1:cart', 'u:3:cart']);
    await page.getByLabel('Key type').selectOption('list');
    await expectTexts(names(page), ['u:2:cart']);
  },

  'bulk delete needs confirmation, and spares other folders and databases': async (page, cli) => {
    const doomed = times(2100, (n) => `a*:${n}`);
    cli('SET a*:0 x', 'SELECT 3', mset([...doomed, 'ab:1']));
    await view(page, 'Keys');
    await page.getByLabel('Database', { exact: true }).selectOption('3');
    await expectTexts(names(page), ['a*:', 'ab:']);
    await click(page, 'Delete folder a*:');
    await page.getByText('Found 2,100 keys.').waitFor();
    assert.ok(await page.getByRole('button', { name: 'Delete keys' }).isDisabled());
    await page.getByLabel('to confirm').fill('delete');
    await click(page, 'Delete keys');
    await page.getByText('Deleted 2,100 keys.').waitFor();
    await click(page, 'Done');
    await expectTexts(names(page), ['ab:']);
    assert.equal(cli('EXISTS a*:0', 'SELECT 3', `EXISTS ${doomed.join(' ')}`), '(integer) 1\nOK\n(integer) 0');
  },

  'edits keep TTLs and the bytes that were not changed': async (page, cli) => {
    const edits = [
      [raw`k\xfe`, raw`SET @ "\xff\x00\\n\""`, 'Edit value', 'GET @', raw`"\xff\x00\\n\"1"`],
      ['crlf', raw`SET @ "a\r\nb"`, 'Edit value', 'GET @', raw`"a\r\nb1"`],
      ['text', raw`SET @ "\xef\xbb\xbfa\n\\x41"`, 'Edit value', 'GET @', raw`"\xef\xbb\xbfa\n\\x411"`],
      ['hash', raw`HSETEX @ EXAT ${FUTURE} FIELDS 1 "\xff" v`, raw`Edit \xff`, raw`HGET @ "\xff"`, '"v1"'],
      ['list', 'RPUSH @ a a', 'Edit 1', 'LRANGE @ 0 -1', '1) "a"\n2) "a1"'],
      ['set', 'SADD @ a', 'Edit a', 'SMEMBERS @', '1) "a1"'],
      ['zset', 'ZADD @ 2 a', 'Edit a', 'ZSCORE @ a', '"21"'],
    ];
    await view(page, 'Keys');
    for (const [key, create, button, read, expected] of edits) {
      const run = (...lines) => cli(...lines.map((line) => line.replace('@', `"${key}"`)));
      run(create, `EXPIREAT @ ${FUTURE}`);
      await openKey(page, key);
      await submit(page, button, [(old) => `${old}1`]);
      assert.equal(run(read, 'EXPIRETIME @'), `${expected}\n(integer) ${FUTURE}`);
    }
    assert.equal(cli(raw`HEXPIRETIME hash FIELDS 1 "\xff"`), `1) (integer) ${FUTURE}`);
  },
};

const LOCAL = {
  'a dialog that opens right after another has closed stays open': async (page) => {
    await view(page, 'Keys');
    await click(page, 'New key');
    const isOpen = await page.getByRole('dialog').evaluate(async (dialog) => {
      const reopen = () => [...document.querySelectorAll('button')].find((button) => button.textContent.trim() === 'New key').click();
      const observer = new MutationObserver(() => { observer.disconnect(); reopen(); });
      observer.observe(dialog, { attributeFilter: ['open'] });
      const closed = new Promise((resolve) => dialog.addEventListener('close', resolve));
      dialog.querySelector('[aria-label=Close]').click();
      await closed;
      for (let frame = 0; frame < 3; frame += 1) await new Promise(requestAnimationFrame);
      return dialog.open;
    });
    assert.ok(isOpen);
  },

  'an edit does not overwrite a concurrent change': async (page, cli) => {
    cli('SET s old', 'HSET h f old', 'RPUSH l old');
    await view(page, 'Keys');
    for (const [key, button, write, read] of [['s', 'Edit value', 'SET s new', 'GET s'], ['h', 'Edit f', 'HSET h f new', 'HGET h f'], ['l', 'Edit 0', 'LPUSH l new', 'LINDEX l 0']]) {
      await openKey(page, key);
      await submit(page, button, [() => cli(write) && 'mine'], /another client/);
      assert.equal(cli(read), '"new"');
    }
  },

  'TTLs of keys and fields are set and removed, and zero is rejected': async (page, cli) => {
    cli('HSET h f v');
    await view(page, 'Keys');
    await openKey(page, 'h');
    for (const [button, read] of [['Edit TTL', 'TTL h'], [/^TTL of f/, 'HTTL h FIELDS 1 f']]) {
      await submit(page, button, ['0'], /positive/);
      await submit(page, button, ['9999']);
      assert.match(cli(read), / 9\d{3}$/);
      await submit(page, button, ['']);
      assert.match(cli(read), / -1$/);
    }
  },

  'keys and elements are added, renamed and deleted without overwriting others': async (page, cli) => {
    cli('RPUSH l a b a');
    await view(page, 'Keys');
    await submit(page, 'New key', ['l', 'v'], /exists/);
    await submit(page, 'New key', ['s', 'v']);
    await submit(page, 'Rename', ['l'], /exists/);
    await submit(page, 'Rename', ['t']);
    assert.equal(cli('GET t'), '"v"');
    await submit(page, 'Delete key');
    await expectTexts(names(page), ['l']);
    await openKey(page, 'l');
    await submit(page, 'Delete 2');
    await submit(page, 'Add element', ['c']);
    await expectTexts(cells(page), ['0', 'a', '1', 'b', '2', 'c']);
  },

  'a draft survives a click on the backdrop, and a switch to escapes and back': async (page, cli) => {
    await view(page, 'Keys');
    await click(page, 'New key');
    await page.getByRole('textbox', { name: 'Key' }).fill('k');
    await page.getByRole('textbox', { name: 'Value' }).fill('a\n\\x41');
    await page.mouse.click(1, 1);
    for (const checked of [true, false]) await page.getByLabel('Escapes').last().setChecked(checked);
    await click(page, 'Add');
    await value(page).waitFor();
    assert.equal(cli('GET k'), raw`"a\n\\x41"`);
  },

  'an edit stays in its database after a reconnect': async (page, cli) => {
    cli('SET k old', 'SELECT 3', 'SET k old');
    await view(page, 'Keys');
    await page.getByLabel('Database', { exact: true }).selectOption('3');
    await openKey(page, 'k');
    await expectTexts(value(page), ['old']);
    await Promise.all([page.waitForEvent('websocket'), page.title().then(() => cli('CLIENT KILL TYPE normal'))]);
    await submit(page, 'Edit value', ['new']);
    assert.equal(cli('GET k', 'SELECT 3', 'GET k'), '"old"\nOK\n"new"');
  },

  'the pages of a collection hold every element once': async (page, cli) => {
    const all = times(130, (n) => padded(n).padEnd(80, 'x'));
    const pairs = all.map((text, n) => `${n} ${text}`).join(' ');
    cli(`HSET h ${pairs}`, `ZADD z ${pairs}`, `RPUSH l ${all.join(' ')}`, `SADD s ${all.join(' ')}`, ...all.map((text, n) => `XADD x ${n}-1 f ${text}`));
    await view(page, 'Keys');
    const shown = page.locator('.cell', { hasText: 'xxx' });
    for (const [key, field, query, index] of [['h', 'Field', '129', 129], ['z', 'Member', '*129*', 129], ['l', 'Start', '-1', 129], ['s', 'Member', '007', 7], ['x', 'Start', '0-1', 0]]) {
      await openKey(page, key);
      const seen = [];
      for (let number = 1; ; number++) {
        await page.getByText(`Page ${number}`).waitFor();
        seen.push(...await shown.allTextContents());
        if (await page.getByRole('button', { name: 'Next' }).isDisabled()) break;
        await click(page, 'Next');
      }
      assert.deepEqual(seen.sort(), all, key);
      await search(page, query, field);
      await expectTexts(shown, [all[index]]);
    }
  },

  'JSON is formatted without rounding numbers or reordering names': async (page, cli) => {
    cli(raw`SET j '{"b":12345678901234567890,"1":[1.0,{ },"a, \"b\": <i>"]}'`);
    await view(page, 'Keys');
    await openKey(page, 'j');
    await expectTexts(value(page), ['{\n  "b": 12345678901234567890,\n  "1": [\n    1.0,\n    {},\n    "a, \\"b\\": <i>"\n  ]\n}']);
  },

  'long UTF-8 text is paged between characters, and a truncated value cannot be edited': async (page, cli) => {
    cli(`EVAL "local text = string.rep('€', 1500000) .. 'end' redis.call('SET', 's', text) redis.call('HSET', 'h', 'f', text)" 2 s h`);
    const readToEnd = async () => {
      await expectTexts(value(page), ['€'.repeat(21_845)]);
      await page.getByRole('spinbutton', { name: 'Page' }).fill('69');
      await page.keyboard.press('Enter');
      await expectTexts(value(page), [`${'€'.repeat(1_500_000 - Math.floor((68 * 65_536) / 3))}end`]);
    };
    await view(page, 'Keys');
    await openKey(page, 's');
    await readToEnd();
    assert.equal(await page.getByRole('button', { name: 'Edit value' }).count(), 0);
    await openKey(page, 'h');
    assert.ok(await page.getByRole('button', { name: 'Edit f' }).isDisabled());
    await click(page, /^€+…$/);
    await readToEnd();
  },

  'a large binary value is edited in pages, and saved whole': async (page, cli) => {
    cli(raw`EVAL "redis.call('SET', 'k', string.rep(string.char(255, 0), 2^19))" 1 k`);
    await view(page, 'Keys');
    await openKey(page, 'k');
    await click(page, 'Edit value');
    const dialog = page.getByRole('dialog');
    assert.equal(await dialog.getByRole('textbox').inputValue(), raw`\xff\x00`.repeat(8192));
    await dialog.getByRole('textbox').fill('first');
    await dialog.getByRole('spinbutton').fill('64');
    await page.keyboard.press('Enter');
    await dialog.getByRole('textbox').fill(raw`last\xfe`);
    await click(dialog, 'Save');
    await dialog.waitFor({ state: 'hidden' });
    assert.equal(cli(`EVAL "return redis.call('GET', 'k') == 'first' .. string.rep(string.char(255, 0), 62 * 8192) .. 'last' .. string.char(254)" 1 k`), '(integer) 1');
  },

  'long text is edited in pages between characters, or replaced whole': async (page, cli) => {
    cli(`EVAL "redis.call('SET', 'k', string.rep('€', 300000))" 1 k`);
    await view(page, 'Keys');
    await openKey(page, 'k');
    await submit(page, 'Edit value', ['first']);
    assert.equal(cli(`EVAL "return redis.call('GET', 'k') == 'first' .. string.rep('€', 300000 - 21845)" 1 k`), '(integer) 1');
    await value(page).getByText(/^first/).waitFor();
    await click(page, 'Edit value');
    await click(page, 'Clear all pages');
    await page.getByRole('textbox', { name: 'Value' }).fill('new');
    await click(page, 'Save');
    await expectTexts(value(page), ['new']);
  },

  'markup in a key is shown as text': async (page, cli) => {
    cli('SET <u>a</u>:<u>b</u> <u>c</u>');
    await view(page, 'Keys');
    await expectTexts(names(page), ['<u>a</u>:']);
    await openKey(page, '<u>a</u>:<u>b</u>');
    await click(page, 'Bulk delete');
    await page.getByText('Found 1 key.').waitFor();
    assert.equal(await page.locator('u').count(), 0);
  },

  'invisible characters in a name are escaped, and the escaped name finds the key': async (page, cli) => {
    const hidden = [raw`\x20`, raw`a\x20`, raw`a\xe2\x80\x8b`, raw`a\xe2\x80\xaecb`];
    const visible = ['b c', '👩\u200d💻'];
    cli(mset([...hidden, ...visible].map((key) => `"${key}"`)));
    await view(page, 'Keys');
    await expectTexts(names(page), [...hidden, ...visible]);
    for (const key of hidden) await openKey(page, key);
  },

  'long names of groups and consumers leave room for the other columns': async (page, cli) => {
    const long = 'x'.repeat(200);
    cli('XADD s 1-1 f v', `XGROUP CREATE s ${long} 0`, `XREADGROUP GROUP ${long} ${long} STREAMS s >`);
    await page.setViewportSize({ width: 1440, height: 800 });
    await view(page, 'Keys');
    await openKey(page, 's');
    await choose(page, 'Consumer groups');
    await until('all tables are shown', async () => await page.locator('.data-table').count() === 3);
    assert.deepEqual(await page.locator('.data-table').evaluateAll((tables) => tables.map((table) => table.scrollWidth - table.clientWidth)), [0, 0, 0]);
  },

  'the value of a key far down the list appears within the window': async (page, cli) => {
    cli(mset(times(90, padded)));
    await view(page, 'Keys');
    for (const width of [390, 1440]) {
      await page.setViewportSize({ width, height: 800 });
      await page.getByTitle('089').click();
      const { y, height } = await value(page).boundingBox();
      assert.ok(y > 0 && y + height <= 800, `${width}: ${y} + ${height}`);
      if (width === 390) await click(page, 'Back');
    }
  },
};

/** In cluster mode FLUSHALL covers the ranges that one node leads, so a range that moves between the calls keeps its keys. */
const flush = (nodes) =>
  until('all nodes are flushed while no leader changes', () => {
    const before = nodes.flatMap(rangesLed).join();
    return nodes.every((node) => askNode(node, 'FLUSHALL') === 'OK') && nodes.flatMap(rangesLed).join() === before;
  });

const runCases = (context, cases, options, count) =>
  withConsole(async (page, { cli, nodes }) => {
    for (const [name, run] of Object.entries(cases)) {
      await context.test(name, async () => {
        await page.goto(nodes.at(-1).http);
        if (count > 1) await awaitBalance(page);
        await flush(nodes);
        await run(page, cli);
      });
    }
  }, options, count);

for (const mode of ['cluster', 'standalone']) test(`three nodes in ${mode} mode`, (context) => runCases(context, DISTRIBUTED, ['--mode', mode], 3));
test('a single node', (context) => runCases(context, LOCAL, [], 1));

test('the documented read-only user browses every type, shown as text, and cannot write', () =>
  withConsole(async (page, { cli }) => {
    const [user] = /^ACL SETUSER viewer .*$/m.exec(await readFile(new URL('../../../docs/security.md', import.meta.url), 'utf8'));
    const keys = [
      ['HSETEX a EX 864000 FIELDS 1 name <b>Alex</b>', 'hash, 1 field', ['name', '<b>Alex</b>']],
      ['RPUSH b x y', 'list, 2 elements', ['0', 'x', '1', 'y']],
      ['SADD c x', 'set, 1 member', ['x']],
      ['ZADD d 1.5 x inf y', 'zset, 2 members', ['1.5', 'x', 'Infinity', 'y']],
      ['SET e <i>', 'string, 3 B', ['<i>']],
      ['XADD f 1-1 f v', 'stream, 1 entry', ['1-1', 'f v']],
    ];
    cli(user, 'SELECT 2', ...keys.map(([line]) => line), 'XGROUP CREATE f g 0', 'XREADGROUP GROUP g c STREAMS f >', 'CONFIG SET requirepass admin');
    const signIn = async () => {
      await page.reload();
      await page.getByLabel('Username').fill('viewer');
      await page.getByLabel('Password').fill('secret');
      await click(page, 'Sign in');
    };
    await signIn();
    await view(page, 'Command line');
    await page.getByRole('button', { name: 'GET', exact: true }).waitFor();
    await view(page, 'Slow log');
    await view(page, 'Keys');
    await page.getByLabel('Database', { exact: true }).selectOption('2');
    await page.getByText('Read-only user').waitFor();
    for (const [line, summary, texts] of keys) {
      await openKey(page, line.split(' ')[1]);
      await page.getByText(summary).waitFor();
      await expectTexts(cells(page).or(value(page)), texts);
      assert.equal(await page.getByRole('button', { name: /^(New|Bulk|Edit|Rename|Delete|Add|TTL of)/ }).count(), 0, line);
    }
    await choose(page, 'Consumer groups');
    await expectTexts(cells(page).filter({ hasNotText: / s$/ }), ['g', '1', '1', '0', '1-1', 'c', '1', '1-1', 'c', '1']);
    await choose(page, 'Largest');
    await page.getByText(/^Measured .* in 1 key\.$/).waitFor();
    assert.equal(cli('AUTH admin', 'ACL LOG'), 'OK\n(empty array)');
    // A user who may run some write command, or whose permissions are unknown, gets the controls and the server's verdict.
    for (const rules of ['+hdel', '-hdel -acl|dryrun']) {
      cli('AUTH admin', `ACL SETUSER viewer ${rules}`);
      await signIn();
      await page.getByLabel('Database', { exact: true }).selectOption('2');
      await openKey(page, 'a');
      await submit(page, 'Delete key', [], /NOPERM/);
    }
  }, [], 1));
