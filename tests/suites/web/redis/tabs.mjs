// Tabs that share a Redis server.
import assert from 'node:assert/strict';
import { killed } from '../browser/failover.mjs';
import { checkWriter, progress, startWriter } from './load.mjs';
import { call, inEachMode, openTab, stall, start, takesOver, until, untilBlocked } from './page.mjs';

const close = (page) => page.evaluate(() => server.close());

/** Ends the owner while its successor and a guest write. Returns how many writes were `unknown`. */
const handOver = async (browser, options, end) => {
  const owner = await openTab(browser, options);
  const others = [await openTab(browser, options), await openTab(browser, options)];
  await Promise.all(others.map(startWriter));
  await Promise.all(others.map(progress));
  await end(owner);
  if (options.worker !== false) await takesOver(others[0]);
  await Promise.all(others.map(progress));
  return Promise.all(others.map(checkWriter));
};

export const writes_run_once_when_the_owner_crashes = inEachMode((browser, options) => handOver(browser, options, (page) => killed(page, 'crashed')));

export const writes_run_once_when_the_owning_tab_is_closed = async (browser) => {
  await handOver(browser, { storage: 'opfs' }, (page) => page.close());
};

export const no_write_fails_when_the_owner_calls_close = async (browser) => {
  assert.deepEqual(await handOver(browser, {}, close), [0, 0]);
};

export const calls_after_a_crash_wait_for_the_next_owner = async (browser) => {
  const owner = await openTab(browser);
  const bystander = await browser.tab();
  // It is next in line, so the guest does not learn of the crash until the lock is released.
  await bystander.evaluate(() => {
    const released = new Promise((resolve) => (window.release = resolve));
    navigator.locks.request('trilith-redis indexeddb redis owner', () => released);
  });
  const guest = await openTab(browser);
  assert.equal(await call(guest, 'INCR', 'n'), 1);
  await killed(owner, 'crashed');
  await guest.evaluate(() => {
    const other = server.connect();
    window.calls = Promise.all([server.call('INCR', 'n'), other.call('SELECT', 1), other.call('INCR', 'n'), server.close()]);
  });
  await bystander.evaluate(() => release());
  assert.deepEqual(await guest.evaluate(() => calls), [2, 'OK', 1, undefined]);
};

export const a_hand_over_closes_the_connections_that_have_state = async (browser) => {
  for (const [name, end] of Object.entries({ close, crash: (page) => killed(page, 'crashed') })) {
    const [owner, guest] = [await openTab(browser, { name }), await openTab(browser, { name })];
    await call(owner, 'ACL', 'SETUSER', 'alex', 'on', '>secret', '~*', '+@all');
    const commands = [['MULTI'], ['WATCH', 'k'], ['SELECT', 1], ['AUTH', 'alex', 'secret'], ['SUBSCRIBE', 'c'], ['CLIENT', 'SETNAME', 'a']];
    await guest.evaluate(async (commands) => {
      window.causes = [];
      window.connections = commands.map(() => server.connect({ onClose: (cause) => causes.push(cause.code) }));
      await Promise.all(commands.map((words, index) => connections[index].call(...words)));
      await server.call('AUTH', 'alex', 'secret');
      window.stateless = server.connect();
      window.popped = outcome(stateless.call('BLPOP', 'jobs', 0));
    }, commands);
    await untilBlocked(owner, 1);
    await end(owner);
    await takesOver(guest);
    const closed = commands.map(() => 'closed');
    assert.deepEqual(await guest.evaluate(() => Promise.all(connections.map((one) => outcome(one.call('SET', 'k', 1))))), closed);
    assert.deepEqual(await guest.evaluate(async () => [causes, await popped, await stateless.call('GET', 'k')]), [closed, 'unknown', null]);
    assert.equal(await call(guest, 'AUTH', 'alex', 'wrong'), 'WRONGPASS');
    assert.equal(await call(guest, 'ACL', 'WHOAMI'), 'NOAUTH');
    await call(guest, 'AUTH', 'alex', 'secret');
    assert.equal(await call(guest, 'ACL', 'WHOAMI'), 'alex');
  }
};

export const messages_pops_the_clock_and_shutdown_reach_other_tabs = async (browser) => {
  const pages = [await openTab(browser), await openTab(browser)];
  assert.deepEqual(pages.map((page) => page.workers().length), [1, 0]);
  for (const [channel, [sender, receiver]] of [pages, pages.toReversed()].entries()) {
    await receiver.evaluate(async (channel) => {
      const { promise, resolve } = Promise.withResolvers();
      await server.connect({ onMessage: ({ text }) => resolve(text) }).call('SUBSCRIBE', channel);
      window.received = Promise.all([promise, server.connect().call('BLPOP', 'jobs', 0), server.connect().call('BLPOP', 'none', 3600)]);
    }, channel);
    await untilBlocked(sender, 2);
    assert.equal(await call(sender, 'PUBLISH', channel, 'hello'), 1);
    await call(sender, 'RPUSH', 'jobs', 'first');
    await sender.evaluate(() => server.advanceClock(3_601_000));
    assert.deepEqual(await receiver.evaluate(() => received), ['hello', ['jobs', 'first'], null]);
  }
  assert.equal(await call(pages[1], 'SHUTDOWN'), 'unknown');
  for (const page of pages) assert.equal(await page.evaluate(() => outcome(server.closed.then(() => server.call('PING')))), 'closed');
};

export const the_blocked_pop_of_a_dead_tab_takes_no_element = async (browser) => {
  const owner = await openTab(browser);
  for (const how of ['closed', 'crashed']) {
    const guest = await openTab(browser);
    await guest.evaluate(() => void server.call('BLPOP', 'jobs', 0));
    await untilBlocked(owner, 1);
    await killed(guest, how);
    await untilBlocked(owner, 0);
    await call(owner, 'RPUSH', 'jobs', how);
    assert.equal(await call(owner, 'LPOP', 'jobs'), how);
  }
};

export const pipelines_larger_than_the_window_round_trip = async (browser) => {
  for (const page of [await openTab(browser), await openTab(browser)]) {
    const intact = await page.evaluate(async () => {
      const values = [3_000_000, 1, 700_000, 200_000, 700_000, 1].map((length, index) => String(index).repeat(length));
      const calls = [];
      for (const value of values) {
        calls.push(server.call('ECHO', value));
        // Each becomes a write of its own.
        await Promise.resolve();
      }
      return (await Promise.all(calls)).every((reply, index) => reply === values[index]);
    });
    assert.ok(intact);
  }
};

export const a_subscriber_that_does_not_read_reaches_its_output_limit = async (browser) => {
  const [owner, guest] = [await openTab(browser), await openTab(browser)];
  await call(owner, 'CONFIG', 'SET', 'client-output-buffer-limit', 'pubsub 1mb 0 0');
  await guest.evaluate(() => {
    window.received = 0;
    window.subscriber = server.connect({ onMessage: ({ bytes }) => (window.received += bytes.length) });
    return subscriber.call('SUBSCRIBE', 'news');
  });
  const resume = await stall(guest);
  await owner.evaluate(async () => {
    for (let count = 0; count < 128; count++) await server.call('PUBLISH', 'news', new Uint8Array(64 << 10));
  });
  await resume();
  await until(() => guest.evaluate(() => !subscriber.isOpen));
  const received = await guest.evaluate(() => window.received);
  assert.ok(received > 0 && received < 3 << 20, `${received} bytes`);
};

export const calls_to_an_unresponsive_owner_time_out = async (browser) => {
  const owner = await openTab(browser, { worker: false });
  const guest = await openTab(browser, { openTimeoutMs: 5000 });
  await guest.evaluate(() => void (window.popped = outcome(server.connect().call('BLPOP', 'jobs', 0))));
  await untilBlocked(owner, 1);
  const resume = await stall(owner);
  assert.deepEqual([await call(guest, 'INCR', 'n'), await guest.evaluate(() => popped)], ['locked', 'unknown']);
  await resume();
  await untilBlocked(owner, 0);
  assert.equal(await call(guest, 'INCR', 'n'), 1);
};

export const a_failed_take_over_is_reported_and_tried_again = async (browser) => {
  const owner = await openTab(browser);
  const guest = await openTab(browser, { worker: false });
  await call(guest, 'SET', 'k', 'v');
  await guest.route('**/*.wasm', (route) => route.abort());
  await close(owner);
  assert.equal(await call(guest, 'DEL', 'k'), 'failed');
  await guest.unrouteAll();
  assert.equal(await call(guest, 'GET', 'k'), 'v');
};

export const calls_time_out_when_only_the_owners_worker_hangs = async (browser) => {
  const options = { openTimeoutMs: 5000 };
  const owner = await openTab(browser);
  const [guest, newcomer] = [await openTab(browser, options), await browser.tab()];
  const resume = await stall(owner, owner.workers()[0]);
  const [outcome] = await Promise.all([call(guest, 'INCR', 'n'), assert.rejects(start(newcomer, options), /timed out waiting for the tab/)]);
  assert.equal(outcome, 'locked');
  await resume();
  // A blocked command outlasts the timeout once the worker responds again.
  assert.equal(await call(guest, 'BLPOP', 'none', 7), null);
  assert.equal(await call(guest, 'INCR', 'n'), 1);
};

export const destroy_spares_a_server_that_another_tab_is_taking_over = async (browser) => {
  const [owner, guest] = [await openTab(browser), await openTab(browser)];
  const closeAndDestroy = (page) =>
    page.evaluate(async () => {
      const { destroy } = await import('/web/dist/index.js');
      await server.close();
      return outcome(destroy('redis'));
    });
  await call(guest, 'SET', 'k', 'v');
  assert.equal(await closeAndDestroy(owner), 'locked');
  assert.equal(await call(guest, 'GET', 'k'), 'v');
  assert.equal(await closeAndDestroy(guest), undefined);
  await start(guest);
  assert.equal(await call(guest, 'DBSIZE'), 0);
};

export const a_server_whose_storage_is_cleared_fails_in_every_tab = async (browser) => {
  const [owner, guest] = [await openTab(browser), await openTab(browser)];
  await (await browser.context.newCDPSession(owner)).send('Storage.clearDataForOrigin', { origin: browser.origin, storageTypes: 'indexeddb' });
  await until(async () => (await call(owner, 'SET', 'k', 'v')) !== 'OK');
  assert.equal(await owner.evaluate(() => outcome(server.closed)), 'lost');
  assert.equal(await guest.evaluate(() => outcome(server.closed)), 'lost');
  await start(guest);
  assert.equal(await call(guest, 'INCR', 'n'), 1);
};
