// The command line: the same bytes as redis-cli, and no command in another state than the user has set up.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { withNewBrowser } from '../web/harness.mjs';
import { withNodes } from './nodes.mjs';
import { open, until, view, visit } from './visit.mjs';

const VALUES = String.raw`"\x41\r\n"
"\xff\x00\xFe"
"\a\b\t\f\v\0\u00e9\\\"\x4\xzz\X41\é"
"\xef\xbb\xbfmark\x01\x7f\x0c"
'it\'s \n \x41 \\ "so"'
a"b \x41"
a'b c'
back\slash\x41
""`.split('\n').concat('no\u00a0break林');
const MALFORMED = ['"open', "'open", String.raw`"a\"`, String.raw`'a\'`, '"a"b', `'a'"b"`, "it's"];

const field = (page) => page.getByRole('textbox', { name: 'Command' });

/** Enters a line and returns the answer. */
const enter = async (page, line) => {
  const answers = page.locator('.terminal pre');
  const before = await answers.count();
  if (line !== undefined) await field(page).fill(line);
  await field(page).press('Enter');
  await answers.nth(before).filter({ hasNotText: /^…$/ }).waitFor();
  return answers.nth(before).textContent();
};

/** Gives `use` the command line of a node, redis-cli for the same node, and a function that ends the page's connections. */
const withLine = (use) =>
  withNodes(([node]) => withNewBrowser(async ({ context }) => {
    const cli = (...lines) => execFileSync('redis-cli', ['-p', String(node.port), '--no-raw'], { input: `${lines.join('\n')}\n`, encoding: 'utf8' }).trim();
    const connections = () => [...cli('CLIENT LIST').matchAll(/\bid=(\d+) .*? name=(\S*)/g)].filter(([, , name]) => name === 'console').map(([, id]) => id);
    const reconnect = async () => {
      const before = connections();
      cli('CLIENT KILL TYPE normal');
      await until('the page is connected again', () => connections().filter((id) => !before.includes(id)).length >= before.length);
    };
    const page = await context.newPage();
    await page.goto(node.http);
    await page.getByRole('button', { name: 'Node 1, running' }).waitFor();
    await view(page, 'Command line');
    await use({ page, cli, reconnect });
  }), [], 1);

test('the console stores the bytes that redis-cli stores, also from its history and its replies', () =>
  withLine(async ({ page, cli }) => {
    for (const value of VALUES) {
      const [, expected] = cli(`SET theirs ${value}`, 'GET theirs').split('\n');
      const stored = () => cli('GETDEL ours');
      await enter(page, `SET ours ${value}`);
      assert.equal(stored(), expected, value);
      await field(page).press('ArrowUp');
      await enter(page);
      assert.equal(stored(), expected, `${value} from the history`);
      await enter(page, `SET ours ${await enter(page, 'GET theirs')}`);
      assert.equal(stored(), expected, `${value} from a reply`);
    }
    for (const value of MALFORMED) {
      assert.match(cli(`SET theirs ${value}`), /Invalid argument/);
      await field(page).fill(`SET ours ${value}`);
      await field(page).press('Enter');
      await page.getByRole('alert').getByText(/Invalid arguments/).waitFor();
      assert.equal(await enter(page, 'GET ours'), '(nil)', value);
    }
  }));

test('database, user and consistency hold after a reconnect, or the command is not sent', () =>
  withLine(async ({ page, cli, reconnect }) => {
    cli('SET kept 1', 'SELECT 3', 'SET flushed 1', 'ACL SETUSER ada on >secret ~* +@all');
    for (const line of ['MULTI', 'SELECT 3', 'EXEC', 'HELLO 3 AUTH ada secret', 'CONSISTENCY WEAK', 'SELECT 99']) await enter(page, line);
    const consistency = await enter(page, 'CONSISTENCY');
    assert.equal(await page.getByRole('status', { name: 'Session' }).textContent(), 'database 3, user ada, consistency WEAK');
    await reconnect();
    assert.equal(await enter(page, 'FLUSHDB'), 'OK');
    assert.equal(cli('DBSIZE', 'SELECT 3', 'DBSIZE'), '(integer) 1\nOK\n(integer) 0');
    assert.equal(await enter(page, 'ACL WHOAMI'), '"ada"');
    assert.equal(await enter(page, 'CONSISTENCY'), consistency);

    cli('ACL SETUSER ada resetpass >other');
    await reconnect();
    for (const _ of [1, 2]) assert.match(await enter(page, 'FLUSHALL'), /^not sent: the earlier AUTH failed/);
    await enter(page, 'RESET');
    assert.equal(await enter(page, 'GET kept'), '"1"');
  }));

test('what was meant for a transaction does not run once its connection is lost', () =>
  withLine(async ({ page, cli, reconnect }) => {
    await enter(page, 'MULTI');
    await reconnect();
    for (const line of ['SET a 1', 'SET b 1']) assert.match(await enter(page, line), /^not sent: .* the open transaction/);
    assert.match(await enter(page, 'EXEC'), /^nothing was executed/);
    await enter(page, 'WATCH a');
    await reconnect();
    for (const line of ['MULTI', 'SET a 1']) assert.match(await enter(page, line), /^not sent: .* the watched keys/);
    assert.equal(cli('DBSIZE'), '(integer) 0');
    for (const line of ['DISCARD', 'SET a 1']) assert.equal(await enter(page, line), 'OK');

    await view(page, 'Trace');
    await page.getByRole('button', { name: 'Start tracing' }).click();
    const isTraced = (key) => async () => cli(`GET ${key}`) && (await page.locator('.trace').getByText(`GET ${key}`).count()) > 0;
    await until('commands are traced', isTraced('before'));
    await reconnect();
    await until('commands are traced again', isTraced('after'));
  }));

test('the database holds at another node', () =>
  withNodes(([node]) => withNewBrowser(async ({ context }) => {
    const page = await context.newPage();
    await page.goto(node.http);
    await view(page, 'Command line');
    await enter(page, 'SELECT 3');
    await page.getByRole('combobox', { name: 'Node' }).selectOption('2');
    assert.match(await enter(page, 'CLIENT INFO'), new RegExp(`laddr=\\S+:${node.port + 1} .* db=3 `));
  })));

test('the demo keeps bytes that are no text through a reload', () =>
  visit(async (page) => {
    await view(page, 'Command line');
    assert.equal(await enter(page, String.raw`SET "k\xff" "\x41\r\n\xfe"`), 'OK');
    await page.reload();
    await open(page);
    await page.getByText(/from your last visit/).waitFor();
    await view(page, 'Command line');
    assert.equal(await enter(page, String.raw`GET "k\xFF"`), String.raw`"A\r\n\xfe"`);
  }));

test('an invalidation is not taken for the reply to a command', () =>
  withLine(async ({ page, cli }) => {
    await enter(page, 'CLIENT TRACKING ON');
    await enter(page, 'GET tracked');
    const popped = enter(page, 'BLPOP queue 0');
    await until('the page is blocked', () => cli('INFO clients').includes('blocked_clients:1'));
    cli('SET tracked 1', 'PING', 'RPUSH queue job');
    assert.match(await popped, /job/);
    assert.match(await enter(page, 'SELECT 99'), /out of range/);
  }));

test('an EXEC that is aborted for its arguments ends the transaction', () =>
  withLine(async ({ page }) => {
    await enter(page, 'MULTI');
    await page.getByText('MULTI in progress').waitFor();
    assert.match(await enter(page, 'EXEC now'), /EXECABORT/);
    await page.getByText('MULTI in progress').waitFor({ state: 'hidden' });
  }));

const checkHelp = async (page) => {
  await page.getByRole('button', { name: 'GET', exact: true }).waitFor();
  assert.match(await enter(page, 'help'), /help COMMAND.*@hash/s);
  assert.match(await enter(page, 'HELP hget'), /^HGET key field\n {2}\w/);
  assert.match(await enter(page, 'help @hyperloglog'), /PFADD.*PFMERGE/s);
  assert.match(await enter(page, 'help nothing'), /^No help/);
  for (const [typed, completed] of [['hgeta', 'HGETALL '], ['help zrev', 'help ZREVRANGE '], ['set k v kee', 'set k v KEEPTTL '], ['set kee', 'set kee']]) {
    await field(page).fill(typed);
    await field(page).press('Tab');
    assert.equal(await field(page).inputValue(), completed);
  }
};

test('the demo has help and completion', () =>
  visit(async (page) => {
    await view(page, 'Command line');
    await checkHelp(page);
  }));

test('the console has help and completion, and the database in its prompt', () =>
  withLine(async ({ page }) => {
    await checkHelp(page);
    assert.match(await enter(page, 'help config get'), /^CONFIG GET /);
    for (const [line, prompt] of [['SELECT 99', 'db0>'], ['SELECT 3', 'db3>'], ['MULTI', 'db3(TX)>']]) {
      await enter(page, line);
      assert.equal(await page.locator('.prompt').textContent(), prompt);
    }
  }));

test('a blocking command is cancelled with those behind it, also without permission for CLIENT UNBLOCK', () =>
  withLine(async ({ page, cli }) => {
    await enter(page, 'SELECT 3');
    for (const [rule, reply] of [['+client|unblock', /^cancelled$/], ['-client|unblock', /^cancelled by closing/]]) {
      cli(`ACL SETUSER default ${rule}`);
      const popped = enter(page, 'BLPOP queue 0');
      await until('the page is blocked', () => cli('INFO clients').includes('blocked_clients:1'));
      await field(page).fill('SET behind 1');
      await field(page).press('Enter');
      await field(page).press('Control+c');
      assert.match(await popped, reply);
      await until('the page is unblocked', () => cli('INFO clients').includes('blocked_clients:0'));
      cli('SELECT 3', 'RPUSH queue job');
      assert.equal(await enter(page, 'LPOP queue'), '"job"');
      assert.equal(await enter(page, 'GET behind'), '(nil)');
    }
  }));

test('the last reply stays in view when the window is resized, unless the user has scrolled up', () =>
  withLine(async ({ page }) => {
    const output = page.getByLabel('Output');
    const nextFrames = () => page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve))));
    const resize = (width, height) => page.setViewportSize({ width, height }).then(nextFrames);
    for (let count = 0; count < 8; count++) await enter(page, 'help set');
    for (const size of [[390, 844], [844, 390], [390, 844], [390, 560]]) {
      await resize(...size);
      assert.ok(await output.evaluate((list) => list.scrollHeight - list.scrollTop - list.clientHeight < 2), size.join('x'));
    }
    await output.evaluate((list) => { list.scrollTop = 0; }).then(nextFrames);
    await resize(844, 390);
    assert.equal(await output.evaluate((list) => list.scrollTop), 0);
  }));

test('a huge reply is truncated or dropped, and the next one is correct', () =>
  withLine(async ({ page, cli }) => {
    cli(`EVAL "redis.call('SET', 'long', string.rep('x ', 500000))" 1 long`, 'SADD set x');
    assert.match((await enter(page, 'GET long')).slice(-50), /truncated; 1,000,000 bytes/);
    assert.match(await enter(page, 'SRANDMEMBER set -1048576'), /too large for the console/);
    assert.equal(await enter(page, 'PING'), 'PONG');
  }));
