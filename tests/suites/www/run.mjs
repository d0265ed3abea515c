// Runs the tests and counts them, see README.md.
import { readdir } from 'node:fs/promises';
import { run } from 'node:test';
import { spec } from 'node:test/reporters';
import { fileURLToPath } from 'node:url';

const here = fileURLToPath(new URL('.', import.meta.url));
const words = process.argv.slice(2);
const files = (await readdir(here)).filter((file) => file.endsWith('.test.mjs') && (words.length === 0 || words.some((word) => file.includes(word))));
const counts = { passed: 0, failed: 0, skipped: 0 };

// One browser at a time: two cores have enough to do with one ring.
run({ files: files.sort().map((file) => here + file), concurrency: 1 })
  .on('test:pass', ({ details, name, skip }) => {
    if (details.type === 'suite') return;
    if (skip) console.log(`SKIPPED ${name}: ${skip}`);
    counts[skip ? 'skipped' : 'passed'] += 1;
  })
  .on('test:fail', ({ details }) => { counts.failed += details.type === 'suite' ? 0 : 1; })
  .compose(spec)
  .on('end', () => {
    console.log(`test result: ${counts.failed > 0 ? 'FAILED' : 'ok'}. ${counts.passed} passed; ${counts.failed} failed; ${counts.skipped} skipped`);
    process.exitCode = counts.failed > 0 || counts.passed === 0 ? 1 : 0;
  })
  .pipe(process.stdout);
