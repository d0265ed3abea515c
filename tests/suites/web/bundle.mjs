// The package's browser entry points, bundled as an application would have them.
//
// Unbundled, a page and its worker each load fifty modules, which is most of the CPU time of opening a store. The tests in
// apps/ load the files as they are published.
import { readFile } from 'node:fs/promises';
import path from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from '../../../web/node_modules/esbuild/lib/main.js';

const DIST = fileURLToPath(new URL('../../../web/dist', import.meta.url));
const PAGE_ENTRIES = ['index.js', 'memory.js', 'redis.js', 'ring.js'];
const WORKER_ENTRIES = ['worker.js', 'redis-worker.js'];

const urlPathOf = (file) => `/web/dist/${path.relative(DIST, file).replaceAll(path.sep, '/')}`;

/** Modules find workers and wasm files relative to their own URL, which bundling would change. */
const keepModuleUrls = {
  name: 'keep-module-urls',
  setup: (bundler) =>
    bundler.onLoad({ filter: /\.js$/ }, async ({ path: file }) => ({
      contents: (await readFile(file, 'utf8')).replaceAll('import.meta.url', `new URL('${urlPathOf(file)}', import.meta.url)`),
    })),
};

const bundle = async (entries, options) => {
  const entryPoints = entries.map((entry) => path.join(DIST, entry));
  const { outputFiles } = await build({ entryPoints, outdir: DIST, bundle: true, format: 'esm', write: false, plugins: [keepModuleUrls], ...options });
  return outputFiles.map((file) => [urlPathOf(file.path), file.contents]);
};

// The entry points of a page share their common modules, and so their state and classes.
const bundleAll = async () => new Map([...(await bundle(PAGE_ENTRIES, { splitting: true })), ...(await bundle(WORKER_ENTRIES))]);

let bundles;

/** Returns the bundle or shared chunk at a URL's path, if there is one. */
export const bundleAt = async (urlPath) => (urlPath.startsWith('/web/dist/') ? (await (bundles ??= bundleAll())).get(urlPath) : undefined);
