// Writes to a shared store from several tabs while its owners fail, and checks that no write is lost or applied twice.
import assert from 'node:assert/strict';
import { freeze } from '../harness.mjs';

const KILLED_BEHIND = 150;
const PUTS_BETWEEN_FREEZES = 20;

/**
 * Defines `tell(...values)` in a page, which resolves once `listener` has been called with them. Playwright's
 * `exposeFunction` takes several round trips for each call; this takes one for each batch.
 */
const exposeTell = async (page, listener) => {
  const session = await page.context().newCDPSession(page);
  session.on('Runtime.bindingCalled', ({ payload }) => {
    for (const values of JSON.parse(payload)) listener(...values);
    // The page may be gone by now.
    session.send('Runtime.evaluate', { expression: 'acknowledge()' }).catch(() => {});
  });
  await session.send('Runtime.addBinding', { name: 'sendBatch' });
  await page.evaluate(() => {
    const queued = [];
    let sent = [];
    const flush = () => {
      if (sent.length > 0 || queued.length === 0) return;
      sent = queued.splice(0);
      window.sendBatch(JSON.stringify(sent.map(({ values }) => values)));
    };
    window.acknowledge = () => {
      for (const { resolve } of sent.splice(0)) resolve();
      flush();
    };
    window.tell = (...values) =>
      new Promise((resolve) => {
        queued.push({ values, resolve });
        flush();
      });
  });
};

/** A tab with the store open, and a load in it that tells of each write before it is issued and when it is answered. */
const loadedTab = async (browser, name, tab, told, options = {}) => {
  const page = await browser.tab();
  await exposeTell(page, (what, at) => told(tab, what, at));
  await page.evaluate(
    async ([name, tab, options]) => {
      const { open } = await import('/web/dist/index.js');
      window.store = await open(name, options);
      window.outcomes = { unknown: 0, other: [] };
      window.isGoing = true;

      /** Numbers that only grow, each written when the one before it is answered. */
      const sequence = async () => {
        for (let at = 1; window.isGoing; at++) {
          try {
            await store.put(`sequence ${tab}`, at);
            await window.tell('put', at);
          } catch (error) {
            if (error.code === 'unknown') outcomes.unknown += 1;
            else outcomes.other.push(`put: ${error.message}`);
          }
        }
      };
      /** Many at once, each a key of its own. */
      const crowd = async (lane) => {
        for (let at = 0; window.isGoing; at++) {
          try {
            await store.put(`crowd ${tab} ${lane} ${at}`, at);
            if (at % 10 === 0) await window.tell(`crowd ${lane}`, at);
          } catch (error) {
            if (error.code !== 'unknown') outcomes.other.push(`crowd: ${error.message}`);
          }
        }
      };
      /** One counter for all tabs. */
      const count = async () => {
        while (window.isGoing) {
          const before = await store.get('count');
          await window.tell('trying', 1);
          let outcome = 'unknown';
          try {
            outcome = (await store.compareAndSet('count', before, (before ?? 0) + 1)) ? 'counted' : 'refused';
          } catch (error) {
            if (error.code !== 'unknown') outcomes.other.push(`count: ${error.message}`);
          }
          await window.tell(outcome, 1);
        }
      };
      window.load = Promise.all([sequence(), count(), ...Array.from({ length: 6 }, (_, lane) => crowd(lane))]);
    },
    [name, tab, options],
  );
  return page;
};

/** Looks out for a tab's sequence that goes back: then something was done twice. */
const observe = (page) =>
  page.evaluate(() => {
    const seen = {};
    window.backwards = [];
    const look = async () => {
      for await (const [key, value] of store.scan({ prefix: 'sequence ' })) {
        if (value < (seen[key] ?? 0)) backwards.push(`${key}: ${value} behind ${seen[key]}`);
        seen[key] = value;
      }
    };
    window.observed = (async () => {
      while (window.isGoing) {
        // What memory answers leaves the event loop no turn.
        await new Promise((resolve) => setTimeout(resolve));
        try {
          await look();
        } catch (error) {
          // A scan ends with the owner that it was begun at.
          if (error.code !== 'lost') backwards.push(error.message);
        }
      }
    })();
  });

export const killed = async (page, how) => {
  if (how === 'closed') {
    await page.close();
    return;
  }
  const crashed = new Promise((resolve) => page.once('crash', resolve));
  page.goto('chrome://crash').catch(() => {});
  await crashed;
  await page.close();
};

/** Freezes and resumes each of two tabs while it is the owner, and then closes the first. */
const freezeInTurn = async (pages, progress) => {
  for (const tab of [0, 1]) {
    const resume = await freeze(pages[tab]);
    await progress(1 - tab);
    await resume();
    await progress(tab);
  }
  await pages[0].close();
};

/** `tabs` of them under load; all but the last are ended, the owner each time. */
export const endOwners = async (browser, tabs, how, options) => {
  const name = `tabs-${Math.random().toString(36).slice(2)}`;
  const told = Array.from({ length: tabs }, () => ({}));
  const hear = (tab, what, at) => {
    const numbers = told[tab];
    numbers[what] = ['trying', 'counted', 'refused', 'unknown'].includes(what) ? (numbers[what] ?? 0) + 1 : at;
  };
  const until = async (condition, what) => {
    const limit = Date.now() + 60_000;
    while (!condition()) {
      assert.ok(Date.now() < limit, `${what}: ${JSON.stringify(told)}`);
      await new Promise((resolve) => setTimeout(resolve, 10));
    }
  };
  const puts = how === 'frozen' ? PUTS_BETWEEN_FREEZES : KILLED_BEHIND;
  const progress = (tab) => {
    const from = told[tab].put ?? 0;
    return until(() => (told[tab].put ?? 0) >= from + puts, `tab ${tab} makes progress`);
  };
  const pages = [];
  for (let tab = 0; tab < tabs; tab++) pages.push(await loadedTab(browser, name, tab, hear, options));
  const last = tabs - 1;
  await observe(pages[last]);
  for (let tab = 0; tab < last; tab++) {
    await progress(last);
    await (how === 'frozen' ? freezeInTurn(pages, progress) : killed(pages[tab], how));
  }
  await progress(last);
  const page = pages[last];
  const said = await page.evaluate(async () => {
    window.isGoing = false;
    await Promise.all([window.load, window.observed]);
    return { outcomes, backwards };
  });
  assert.deepEqual(said.outcomes.other, []);
  assert.deepEqual(said.backwards, []);
  for (const [tab, numbers] of told.entries()) {
    const stored = await page.evaluate((tab) => store.get(`sequence ${tab}`), tab);
    assert.ok(stored >= numbers.put, `tab ${tab}: ${stored} is there, ${numbers.put} was acknowledged`);
    for (let lane = 0; lane < 6; lane++) {
      const at = numbers[`crowd ${lane}`];
      const key = `crowd ${tab} ${lane} ${at}`;
      if (at !== undefined) assert.equal(await page.evaluate((key) => store.get(key), key), at, key);
    }
  }
  const sum = (count) => told.reduce((all, numbers) => all + count(numbers), 0);
  const count = await page.evaluate(() => store.get('count'));
  const least = sum(({ counted = 0 }) => counted);
  const most = sum(({ trying = 0, refused = 0 }) => trying - refused);
  assert.ok(count >= least && count <= most, `counted to ${count}, which is not from ${least} to ${most}`);
  await page.evaluate(() => store.close());
  await page.close();
  const unknown = said.outcomes.unknown;
  return `${sum(({ put = 0 }) => put)} puts, counted to ${count} of ${least} to ${most}, ${unknown} unknown`;
};
