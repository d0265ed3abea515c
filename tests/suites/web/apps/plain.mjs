// Apps as others make them: they install the packed package, keep something, are run again and find it. Those with a
// bundler are in bundlers.mjs.
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import path from 'node:path';
import { gzipSync } from 'node:zlib';
import { withBrowser } from '../harness.mjs';
import { ROOT, run, withApp } from './app.mjs';
import { html, IN_NODE, IN_PAGE, servedFrom } from './counting.mjs';

const IMPORT_MAP = '<script type="importmap">{ "imports": { "trilith": "./node_modules/trilith/dist/index.js" } }</script>';

export const an_app_in_node_counts_its_runs = () =>
  withApp([], { 'main.js': IN_NODE }, async (folder) => {
    for (const visit of [1, 2]) assert.equal(await run(folder, 'node', 'main.js'), `here: visit ${visit}\n`);
  });

export const an_app_without_a_bundler_counts_its_visits = () =>
  withApp([], { 'index.html': html(IMPORT_MAP), 'main.js': IN_PAGE }, servedFrom);

const useOtherEntryPoints = async () => {
  const store = await (await import('/published/memory.js')).open('plain');
  await store.put('key', 'value');
  // OPFS requires the worker. With IndexedDB, the server would run in the page if the worker failed to load.
  const server = await (await import('/published/redis.js')).createServer('plain', { storage: 'opfs' });
  const { openRing } = await import('/published/ring.js');
  return [await store.get('key'), await server.call('PING'), typeof (await openRing()).traceHash()];
};

export const the_other_entry_points_work_without_a_bundler = () =>
  withBrowser(async (browser) => {
    const page = await browser.tab();
    assert.deepEqual(await page.evaluate(useOtherEntryPoints), ['value', 'PONG', 'string']);
  }, { published: path.join(ROOT, 'web/dist') });

export const the_modules_are_within_their_download_budgets = () =>
  withApp([], {}, async (folder) => {
    const sizes = [];
    for (const [directory, budget] of [['wasm', 303_309], ['wasm-redis', 1_100_000]]) {
      const { length } = gzipSync(await readFile(`${folder}/node_modules/trilith/dist/${directory}/trilith_bg.wasm`), { level: 9 });
      assert.ok(length <= budget, `${directory} has ${length} bytes with gzip`);
      sizes.push(length);
    }
    return sizes.join(' and ');
  });
