// Speeds in a page, beside other stores: `npm ci && npm start`, behind `npm run build` in web. 10,000 keys of 16 bytes,
// values of 100; the median of 3 fresh profiles, each of which measures all stores.
//
// Words choose stores whose names hold one of them; RUNS says how many profiles.
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from '../../../web/node_modules/esbuild/lib/main.js';
import { withNewBrowser } from '../../suites/web/harness.mjs';

const RUNS = Number(process.env.RUNS ?? 3);
const HERE = path.dirname(fileURLToPath(import.meta.url));
const words = process.argv.slice(2);

await build({ entryPoints: [`${HERE}/page.js`], outfile: `${HERE}/dist/page.js`, bundle: true, format: 'esm', logLevel: 'error' });

const median = (numbers) => [...numbers].sort((a, b) => a - b)[numbers.length >> 1];

const runs = [];
for (let run = 0; run < RUNS; run++) {
  await withNewBrowser(async (browser) => {
    const page = await browser.tab();
    const names = await page.evaluate(async () => (await import('/speed/dist/page.js')).names);
    const chosen = names.filter((name) => words.length === 0 || words.some((word) => name.includes(word)));
    console.error(`profile ${run + 1} of ${RUNS}: awaited puts`);
    const puts = await page.evaluate(async (chosen) => (await import('/speed/dist/page.js')).measurePuts(chosen), chosen);
    const found = {};
    for (const name of chosen) {
      console.error(`profile ${run + 1} of ${RUNS}: ${name}`);
      const others = await page.evaluate(async (name) => {
        const { measure, openingOf } = await import('/speed/dist/page.js');
        return { ...(await measure(name)), 'open 100,000, ms': name.startsWith('trilith') ? await openingOf(name) : undefined };
      }, name);
      found[name] = { put: median(puts[name]), ...others };
    }
    runs.push(found);
  }, { speed: HERE, published: path.join(HERE, '../../../web/dist') });
}

const shown = (number) => (number === undefined ? '' : Number(number.toPrecision(3)).toLocaleString('en'));
const columns = Object.keys(Object.values(runs[0])[0]);
console.log(`| | ${columns.join(' | ')} |\n|---|${'---|'.repeat(columns.length)}`);
for (const name of Object.keys(runs[0])) {
  const cells = columns.map((column) => {
    const numbers = runs.map((run) => run[name][column]);
    return shown(numbers.includes(undefined) ? undefined : median(numbers));
  });
  console.log(`| ${name} | ${cells.join(' | ')} |`);
}
