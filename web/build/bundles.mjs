// Derives the package's other forms from the ES modules that tsc writes to dist. Export conditions select among them.
//
//   dist/embedded/   for bundlers that do not copy a package's files: modules and workers are strings in JavaScript
//   dist/cjs/        CommonJS
//   dist/inline.js   the store in one file
//
// Bundles lie at the depth of dist/assets, so the relative URLs of the assets stay valid.
import { existsSync } from 'node:fs';
import { cp, mkdir, readdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { gzipSync } from 'node:zlib';
import { build, transform } from 'esbuild';
import { WEB } from './progress.mjs';

const DIST = path.join(WEB, 'dist');
const MODULE_DIRECTORIES = ['wasm', 'wasm-redis', 'wasm-ring'];
/** By the directory of their module. */
const WORKERS = { wasm: 'worker', 'wasm-redis': 'redis-worker' };
const BROWSER_ENTRIES = ['index', 'memory', 'redis', 'ring', 'level', 'keyv'];
const NODE_ENTRIES = ['node', 'memory-node', 'redis-node', 'ring-node', 'level-node', 'keyv-node', 'ioredis', 'ioredis-register', 'node-redis'];

const at = (...parts) => path.join(DIST, ...parts);

/** Replaces each file of assets/ with its counterpart in assets/embedded/. */
const embedAssets = {
  name: 'embed-assets',
  setup: (bundler) =>
    bundler.onResolve({ filter: /\/assets\/[\w-]+\.js$/ }, ({ path: file }) => {
      const embedded = at('assets/embedded', path.basename(file));
      return existsSync(embedded) ? { path: embedded } : undefined;
    }),
};

/** Leaves the long strings in their own files, which all forms share. */
const shareStrings = {
  name: 'share-strings',
  setup: (bundler) =>
    bundler.onResolve({ filter: /\/(inlined|worker-script)\.js$/ }, ({ path: file }) => ({ path: file.replace(/^(\.\.\/)+/, '../'), external: true })),
};

/** See `startWorker` in ts/assets/embedded/unpack.ts. */
const moduleFromPage = {
  name: 'module-from-page',
  setup: (bundler) => bundler.onLoad({ filter: /inlined\.js$/ }, () => ({ contents: 'export const gzipped = GZIPPED_MODULE;' })),
};

const bundle = async (entries, options) => {
  const entryPoints = entries.map((entry) => at(`${entry}.js`));
  const common = { absWorkingDir: DIST, bundle: true, format: 'esm', target: 'es2022', packages: 'external', legalComments: 'none', define: { 'import.meta.jest': 'undefined' }, write: false };
  return (await build({ entryPoints, ...common, ...options })).outputFiles;
};

/** Entries share chunks, and so their classes and compiled modules. */
const bundleInto = async (directory, entries, plugins) => {
  await mkdir(at(directory), { recursive: true });
  return bundle(entries, { outdir: at(directory), splitting: true, plugins });
};

const writeString = (directory, name, identifier, value) => writeFile(at(directory, `${name}.js`), `export const ${identifier} = ${JSON.stringify(value)};\n`);

/** Writes what the sources import besides the glue code. Runs before tsc. */
export const prepareStrings = async () => {
  for (const directory of MODULE_DIRECTORIES) {
    await writeString(directory, 'inlined', 'gzipped', gzipSync(await readFile(at(directory, 'trilith_bg.wasm')), { level: 9 }).toString('base64'));
    await writeFile(at(directory, 'inlined.d.ts'), 'export declare const gzipped: string;\n');
  }
  for (const directory of Object.keys(WORKERS)) await writeFile(at(directory, 'worker-script.d.ts'), 'export declare const script: string;\n');
};

const buildEmbedded = async () => {
  for (const [directory, entry] of Object.entries(WORKERS)) {
    const [{ text }] = await bundle([entry], { format: 'iife', minify: true, plugins: [embedAssets, moduleFromPage] });
    await writeString(directory, 'worker-script', 'script', `'use strict';${text}`);
  }
  const entries = [...BROWSER_ENTRIES, ...Object.values(WORKERS)];
  for (const file of await bundleInto('embedded', entries, [embedAssets, shareStrings])) await writeFile(file.path, file.contents);
};

/** esbuild splits only ES modules, so each chunk is converted afterwards. */
const toCommonJs = async ({ path: file, text }) => {
  // Bundlers for browsers do not follow `module.require`.
  const source = text.replaceAll('import.meta.url', "module.require('node:url').pathToFileURL(__filename)");
  const { code } = await transform(source, { format: 'cjs', target: 'es2022' });
  // `jest.mock('ioredis', ...)` applies to every path of that file, also when the mock itself loads it.
  const unmocked = code.replaceAll(/\brequire\(("(?:io)?redis\/[^"]+")\)/g, '(typeof jest === "undefined" ? require : jest.requireActual)($1)');
  // As with ioredis, the module is the class, and has the other exports as properties.
  const footer = path.basename(file) === 'ioredis.js' ? 'module.exports = __copyProps(Redis, module.exports, "__esModule");\n' : '';
  return unmocked.replace(/^(#!.*\n)?/, '$1"use strict";\n') + footer;
};

const buildCommonJs = async () => {
  const declarations = (await readdir(DIST, { recursive: true })).filter((name) => name.endsWith('.d.ts') && !name.endsWith('trilith.d.ts') && !name.includes('.wasm.'));
  // The program shares nothing, and starts sooner from one file.
  for (const entries of [[...BROWSER_ENTRIES, ...NODE_ENTRIES], ['cli']]) {
    for (const file of await bundleInto('cjs', entries, [shareStrings])) await writeFile(file.path, await toCommonJs(file));
  }
  // TypeScript takes the format of a declaration from the nearest manifest.
  for (const name of declarations) await cp(at(name), at('cjs', name));
  await writeFile(at('cjs/package.json'), '{ "type": "commonjs" }\n');
};

/** Runs after tsc. */
export const buildBundles = async () => {
  await buildEmbedded();
  await buildCommonJs();
  const [inline] = await bundle(['inline'], { minify: true });
  await writeFile(at('inline.js'), inline.contents);
};
