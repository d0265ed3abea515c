// The build's first stage: compiles the package's modules: the store, the ring and the Redis server.
import { mkdir, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { log, run, WEB } from './progress.mjs';
import { filesIn, stampOf } from './stamp.mjs';

/** The slowest to optimise come first. Cargo keeps only the last build of the crate, and the model tests reuse the plain store's. */
const MODULES = [
  { directory: 'dist/wasm-ring', title: 'the simulated cluster', flags: ['--features', 'ring', '--small'] },
  { directory: 'dist/wasm-redis', title: 'the Redis server', flags: ['--features', 'redis', '--small'] },
  { directory: 'dist/wasm', title: 'the store', flags: [] },
];
const BUILDER = ['run', '--release', '--manifest-path', 'build/Cargo.toml', '--target-dir', '../target/web-build', '--'];
/** Tells the demo's build that the modules are not optimised. */
const QUICK_MARKER = path.join(WEB, 'dist/quick');

/** The files that this stage writes. */
export const moduleFiles = () =>
  filesIn(...MODULES.flatMap(({ directory }) => ['trilith_bg.wasm', 'trilith.js', 'trilith.d.ts'].map((name) => `${directory}/${name}`)));

/** Current only if the modules are optimised. The lock file of npm pins wasm-opt and Clang. */
export const wasmStamp = stampOf('wasm', {
  inputs: () => [
    ...filesIn('../Cargo.toml', '../Cargo.lock', '../rust-toolchain.toml', 'Cargo.toml', 'src', 'package-lock.json'),
    ...filesIn('../.cargo', 'build/Cargo.toml', 'build/Cargo.lock', 'build/src', 'build/wasm.mjs', 'build/wasm-opt.cjs'),
    ...filesIn('../engine').filter((file) => /\/(src\/|Cargo\.toml$|build\.rs$)/.test(file)),
  ],
  outputs: moduleFiles,
});

const compile = (module, ...more) => {
  log(`compiling module ${MODULES.indexOf(module) + 1} of ${MODULES.length}, ${module.title}`);
  return run('cargo', [...BUILDER, 'compile', module.directory, ...module.flags, ...more]);
};

/** wasm-opt and link-time optimisation each use one processor, so a module is optimised while the next one compiles. */
const compileAndOptimise = async () => {
  const optimisations = [];
  try {
    for (const module of MODULES) {
      await compile(module);
      optimisations.push(run('cargo', [...BUILDER, 'optimise', module.directory, ...module.flags]));
      optimisations.at(-1).catch(() => {});
    }
  } finally {
    // No process may outlive a failed build.
    await Promise.allSettled(optimisations);
  }
  await Promise.all(optimisations);
};

/** Builds the optimised modules. */
export const buildWasm = async () => {
  await wasmStamp.record(compileAndOptimise);
  await rm(QUICK_MARKER, { force: true });
};

/** Leaves out what takes the compiler longest: the modules come sooner and are larger, which does for tests. */
export const buildQuickWasm = async () => {
  await mkdir(path.dirname(QUICK_MARKER), { recursive: true });
  await writeFile(QUICK_MARKER, 'These modules are not optimised. Run `npm run build` for a release build.\n');
  for (const module of MODULES) await compile(module, '--quick');
};
