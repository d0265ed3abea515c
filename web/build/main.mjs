// The entry point of the scripts in web/package.json and in the root's: `node build/main.mjs TASK`.
import { prepack, prepareRoot } from './pack.mjs';
import { BuildError, log } from './progress.mjs';
import { ensureNodeModules, ensureRust } from './tools.mjs';
import { buildTs } from './ts.mjs';
import { buildQuickWasm, buildWasm } from './wasm.mjs';

const TASKS = new Map([
  ['all', [ensureRust, ensureNodeModules, buildWasm, buildTs]],
  ['quick', [ensureRust, ensureNodeModules, buildQuickWasm, buildTs]],
  ['wasm', [ensureRust, ensureNodeModules, buildWasm]],
  ['ts', [ensureNodeModules, buildTs]],
  ['prepack', [prepack]],
  ['root', [prepareRoot]],
]);

try {
  const steps = process.argv.length === 3 && TASKS.get(process.argv[2]);
  if (!steps) throw new BuildError(`usage: node build/main.mjs ${[...TASKS.keys()].join('|')}`);
  for (const step of steps) await step();
} catch (error) {
  if (!(error instanceof BuildError)) throw error;
  log(`error: ${error.message}`);
  process.exitCode = 1;
}
