// The build's first stage: compiles the package's modules: the store, the ring and the Redis server.
import { mkdir, rm, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { log, run, WEB } from './progress.mjs';
import { filesIn, stampOf } from './stamp.mjs';

/** Cargo keeps only the last build of the crate, and the model tests reuse the plain store's. */
const MODULES = [
  { directory: 'dist/wasm-ring', flags: ['--features', 'ring', '--small'] },
  { directory: 'dist/wasm-redis', flags: ['--features', 'redis'] },
  { directory: 'dist/wasm', flags: [] },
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

const compile = async (...more) => {
  for (const [index, { directory, flags }] of MODULES.entries()) {
    log(`compiling module ${index + 1} of ${MODULES.length}, ${directory}`);
    await run('cargo', [...BUILDER, directory, ...flags, ...more]);
  }
};

/** Builds the optimised modules. */
export const buildWasm = async () => {
  await wasmStamp.record(compile);
  await rm(QUICK_MARKER, { force: true });
};

/** Leaves out what takes the compiler longest: the modules come sooner and are larger, which does for tests. */
export const buildQuickWasm = async () => {
  await mkdir(path.dirname(QUICK_MARKER), { recursive: true });
  await writeFile(QUICK_MARKER, 'These modules are not optimised. Run `npm run build` for a release build.\n');
  await compile('--quick');
};
