// Runs the tests and counts them, see README.md.
import { readdir } from 'node:fs/promises';
import { withBrowser, withFreezableBrowser, withFullBrowser, withNewBrowser } from './harness.mjs';
import * as buildTests from './apps/build.mjs';
import { long as longBundlerTests, quick as bundlerTests } from './apps/bundlers.mjs';
import * as nextTests from './apps/next.mjs';
import * as appTests from './apps/plain.mjs';
import * as readmeTests from './apps/readme.mjs';
import { long as longRunnerTests, quick as runnerTests } from './apps/runners.mjs';
import * as typeTests from './apps/types.mjs';
import * as blockedTests from './browser/blocked.mjs';
import * as faultTests from './browser/faults.mjs';
import * as frozenTests from './browser/frozen.mjs';
import * as fullTests from './browser/full.mjs';
import * as ownershipTests from './browser/ownership.mjs';
import * as portTests from './browser/ports.mjs';
import * as tabsTests from './browser/tabs.mjs';
import * as traceTests from './browser/traces.mjs';
import * as diskTests from './node/full-disk.mjs';
import * as lockTests from './node/locks.mjs';
import * as removedTests from './node/removed.mjs';
import * as nodeTests from './node/store.mjs';
import * as redisTests from './redis/browser.mjs';
import * as frozenRedisTests from './redis/frozen.mjs';
import * as fullRedisTests from './redis/full.mjs';
import * as redisOptionTests from './redis/options.mjs';
import * as packedRedisTests from './redis/packed.mjs';
import * as redisTabsTests from './redis/tabs.mjs';
import * as releasedTests from './released.mjs';
import { Skipped } from './skip.mjs';

const words = process.argv.slice(2);
const wanted = (name) => words.length === 0 || words.some((word) => name.includes(word));
const LIMIT_MS = 120_000;
/** These tests install and run whole tools. */
const TOOL_LIMIT_MS = 600_000;
let passed = 0;
let skipped = 0;
const failures = [];

const limited = (promise, limitMs) => {
  let timer;
  const limit = new Promise((_, reject) => {
    timer = setTimeout(() => reject(new Error(`not done after ${limitMs} ms`)), limitMs);
  });
  return Promise.race([promise, limit]).finally(() => clearTimeout(timer));
};

const run = async (name, test, limitMs = LIMIT_MS) => {
  if (!wanted(name)) return;
  const begun = performance.now();
  try {
    const said = await limited(test(), limitMs);
    if (said instanceof Skipped) {
      console.log(`SKIPPED ${name}: ${said.why}`);
      skipped += 1;
      return;
    }
    console.log(`test ${name} ... ok, ${Math.round(performance.now() - begun)} ms${said ? `: ${said}` : ''}`);
    passed += 1;
  } catch (error) {
    console.log(`test ${name} ... FAILED`);
    console.log(error.stack ?? error);
    failures.push(name);
  }
};

for (const [name, test] of Object.entries({ ...nodeTests, ...diskTests, ...lockTests, ...removedTests })) await run(`node: ${name}`, test);
for (const [name, test] of Object.entries(releasedTests)) await run(`released: ${name}`, test);
for (const [name, test] of Object.entries({ ...readmeTests, ...appTests })) await run(`apps: ${name}`, test);
for (const [name, test] of Object.entries(packedRedisTests)) await run(`redis: ${name}`, test);
for (const [name, test] of Object.entries(typeTests)) await run(`types: ${name}`, test);
for (const [name, test] of Object.entries(buildTests)) await run(`build: ${name}`, test);
// Only on request, as they have a step of their own.
if (words.length > 0) {
  for (const [name, test] of Object.entries({ ...bundlerTests, ...runnerTests })) await run(`tools: ${name}`, test, TOOL_LIMIT_MS);
}
if (process.env.TRILITH_LONG) {
  for (const [name, test] of Object.entries({ ...longBundlerTests, ...nextTests, ...longRunnerTests })) await run(`long tools: ${name}`, test, TOOL_LIMIT_MS);
}

// Each file of pages has a browser of its own, so that what a failed test leaves behind ends with it.
const files = (await readdir(new URL('page/', import.meta.url))).filter((file) => file.endsWith('.test.js'));
for (const file of files.sort()) {
  await withNewBrowser(async (browser) => {
    const names = await browser.namesIn(file);
    for (const name of names) await run(`${file.replace('.test.js', '')}: ${name}`, () => browser.runInPage(file, name));
  });
}
for (const [name, test] of Object.entries(blockedTests)) await run(`blocked: ${name}`, test);
for (const [name, test] of Object.entries(portTests)) await run(`browser: ${name}`, () => withFullBrowser(test));
for (const [name, test] of Object.entries({ ...faultTests, ...fullTests, ...tabsTests, ...traceTests })) {
  await run(`browser: ${name}`, () => withBrowser((browser) => test(browser)));
}
for (const [name, test] of Object.entries(ownershipTests)) await run(`ownership: ${name}`, () => withBrowser(test));
for (const [name, test] of Object.entries(frozenTests)) await run(`frozen: ${name}`, () => withFreezableBrowser(test));
for (const [name, test] of Object.entries({ ...redisTests, ...fullRedisTests, ...redisOptionTests, ...redisTabsTests })) {
  await run(`redis in a browser: ${name}`, () => withBrowser(test));
}
for (const [name, test] of Object.entries(frozenRedisTests)) await run(`redis in a browser: ${name}`, () => withFreezableBrowser(test));

console.log(`test result: ${failures.length ? 'FAILED' : 'ok'}. ${passed} passed; ${failures.length} failed; ${skipped} skipped`);
// A test that has timed out still holds its browser, which would keep this process alive.
if (failures.length) process.exit(1);
process.exitCode = passed + skipped === 0 ? 1 : 0;
