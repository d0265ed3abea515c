// What a visitor is likely to type first.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { act, ask, quiet, until, view, visit } from './visit.mjs';

test('typing "key" injects no fault, and reaches the command line if that is shown', () =>
  visit(async (page) => {
    const node = page.getByRole('button', { name: /^Node 2,/ });
    await node.click();
    await page.keyboard.type('keyKEYSpingPING');
    await view(page, 'Command line');
    await page.getByRole('button', { name: 'Pause', exact: true }).click();
    await node.focus();
    await page.keyboard.type('echo key\n');
    await page.locator('.terminal').getByText('"key"').waitFor();
    assert.doesNotMatch((await page.evaluate(() => window.trilith.record())).script, /kill|partition/);
  }));

test('help explains a command', () =>
  visit(async (page) => {
    await view(page, 'Command line');
    await page.keyboard.type('help ping\n');
    await page.locator('.terminal').getByText('Return PONG').waitFor();
  }));

test('COPY is forwarded to the leader from any node, also after a restart', () =>
  visit(async (page) => {
    await quiet(page);
    await ask(page, 'SET {t}a 1');
    const copyThroughEachNode = async () => {
      for (const node of '12345') {
        await page.keyboard.press(node);
        assert.equal(await ask(page, 'COPY {t}a {t}b REPLACE'), 1);
      }
    };
    await copyThroughEachNode();
    for (const node of '12345') await act(page, `restart ${node}`);
    const restartedMs = (await page.evaluate(() => window.trilith.check())).atMs;
    await until('leaders are elected', () => page.evaluate((ms) => window.trilith.frame().nowMs > ms + 3000, restartedMs));
    await copyThroughEachNode();
  }));

test('PING, INFO and TIME report the state of the node', () =>
  visit(async (page) => {
    await quiet(page);
    assert.equal(await ask(page, 'ping'), 'PONG');
    assert.equal(await ask(page, 'PING hello'), 'hello');
    assert.equal(await ask(page, 'ECHO'), "ERR wrong number of arguments for 'echo' command");
    assert.match(await ask(page, 'MULTI'), /^ERR this command needs a server .*Get Trilith/);
    assert.match(await ask(page, 'nonsense'), /^ERR unknown command/);
    assert.match(await ask(page, 'INFO'), /^# Server\n.*node_number:1\n.*# Keyspace/s);
    const { holds } = await page.evaluate(() => window.trilith.frame().nodes()[0]);
    assert.match(await ask(page, 'INFO replication'), new RegExp(`^# Replication\n[^#]*replicas_held:${holds}$`));

    const [before] = await ask(page, 'TIME');
    const written = Math.floor(parseInt(await ask(page, 'XADD stream * a 1')) / 1000);
    const [after] = await ask(page, 'TIME');
    assert.ok(before <= written && written <= after, `${before}, ${written}, ${after}`);

    await act(page, 'partition 1');
    assert.equal(await ask(page, 'PING'), 'PONG');
    await act(page, 'pause 1');
    const ping = ask(page, 'PING');
    assert.equal(await Promise.race([ping, page.waitForTimeout(300)]), undefined);
    await act(page, 'resume 1');
    assert.equal(await ping, 'PONG');
    await act(page, 'kill 1');
    assert.match(await ask(page, 'PING'), /^REFUSED/);
  }));
