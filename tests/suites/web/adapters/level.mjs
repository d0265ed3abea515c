// abstract-level's own suite over IndexedDB, in a page: `node adapters/level.mjs`. It opens more than a thousand stores, one after the
// other, which takes minutes. Over files in Node it is run by level.test.cjs.
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { fileURLToPath } from 'node:url';
import { build } from '../../../../web/node_modules/esbuild/lib/main.js';
import { withBrowser } from '../harness.mjs';

const at = (file) => fileURLToPath(new URL(file, import.meta.url));
const { resolve } = createRequire(import.meta.url);
/** What tape and the suite ask of Node, as browsers have it. */
const INSTEAD = {
  buffer: resolve('buffer/'),
  events: resolve('events/'),
  path: resolve('path-browserify'),
  stream: resolve('stream-browserify'),
};

await build({
  entryPoints: [at('../page/level.suite.js')],
  outfile: at('../dist/level.js'),
  bundle: true,
  format: 'esm',
  alias: INSTEAD,
  inject: [at('../page/node-globals.js')],
  // Where a failed assertion looks for its place.
  define: { global: 'globalThis', __dirname: '"/"' },
  logLevel: 'error',
});

await withBrowser(async (browser) => {
  const page = await browser.tab();
  page.on('console', (message) => console.log(message.text()));
  const { passed, failed } = await page.evaluate(async () => (await import('/dist/level.js')).result);
  assert.deepEqual(failed, []);
  assert.ok(passed > 4000, `${passed} assertions`);
  console.log(`${passed} assertions hold`);
});
