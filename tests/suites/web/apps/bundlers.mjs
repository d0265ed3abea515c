// Apps with a bundler and no configuration. They install the packed package, store something, and find it after a reload.
import assert from 'node:assert/strict';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { run, withApp, withServer } from './app.mjs';
import { counts, html, IN_PAGE, servedFrom, WITH_REDIS } from './counting.mjs';
import { withBrowser, withNewBrowser } from '../harness.mjs';

/** The policy in the manual. */
const POLICY = "default-src 'self'; script-src 'self' 'wasm-unsafe-eval'; worker-src 'self' blob:";
const withPolicy = (policy) => html(`<meta http-equiv="Content-Security-Policy" content="${policy}">`);

/** A production build has the module of the entry that the app imports, once, and as a file. */
const hasOneModule = async (folder) => {
  const names = await readdir(folder);
  assert.equal(names.filter((name) => name.endsWith('.wasm')).length, 1);
  for (const name of names.filter((file) => file.endsWith('.js'))) assert.ok((await readFile(`${folder}/${name}`)).length < 200_000, name);
};

const withWebpack = () => {
  const build = `import webpack from 'webpack';
webpack({ mode: 'production', entry: './src/main.js', output: { clean: { keep: 'index.html' } }, performance: { hints: false } }, (error, stats) => {
  if (error || stats.hasErrors() || stats.hasWarnings()) throw error ?? new Error(stats.toString());
});
`;
  return withApp(['webpack@5.113.0'], { 'src/main.js': '', 'build.js': build, 'dist/index.html': withPolicy(POLICY) }, async (folder) => {
    for (const main of [IN_PAGE, WITH_REDIS]) {
      await writeFile(`${folder}/src/main.js`, main);
      await run(folder, 'node', 'build.js');
      await hasOneModule(`${folder}/dist`);
      await servedFrom(`${folder}/dist`);
    }
  });
};

/** Older versions of Vite, and esbuild's other formats, do not accept `await` at the top level. */
const inFunction = (main) => main.replace(/\n([^]*)/, '\n(async () => {\n$1})();\n');

const withVite = (version) => () =>
  withApp([`vite@${version}`], { 'index.html': html('') }, async (folder) => {
    const vite = 'node_modules/vite/bin/vite.js';
    for (const main of [IN_PAGE, WITH_REDIS]) {
      await writeFile(`${folder}/main.js`, inFunction(main));
      await run(folder, 'node', vite, 'build', '--base', './');
      await hasOneModule(`${folder}/dist/assets`);
      await servedFrom(`${folder}/dist`);
      await withServer(folder, [vite, '--force', '--host', '127.0.0.1', '--port', '0'], (url) => withNewBrowser((browser) => counts(browser, url)));
    }
  });

const ESBUILD = 'esbuild@0.28.2';
const esbuild = (folder, ...flags) => run(folder, 'npx', '--no', '--', 'esbuild', 'source.js', '--bundle', '--outfile=dist/main.js', ...flags);

const withEsbuildInPage = () =>
  withApp([ESBUILD], { 'dist/index.html': withPolicy(POLICY) }, async (folder) => {
    for (const [main, format] of [[IN_PAGE, 'esm'], [IN_PAGE, 'iife'], [WITH_REDIS, 'iife']]) {
      await writeFile(`${folder}/source.js`, inFunction(main));
      await esbuild(folder, `--format=${format}`, '--minify');
      await servedFrom(`${folder}/dist`);
      assert.ok((await readFile(`${folder}/dist/main.js`)).length < (main === IN_PAGE ? 600_000 : 1_700_000), 'it has one module, once');
    }
  });

const ALL_MODULES = `import { open } from 'trilith'; import { createServer } from 'trilith/redis'; import { openRing } from 'trilith/ring';
const [store, server, ring] = [await open('data'), await createServer(), await openRing()];
await Promise.all([store.put('key', 'a'), ring.put('key', 'c')]);
console.log(await store.get('key'), await server.call('ECHO', 'b'), await ring.get('key'));
await Promise.all([store.close(), server.close(), ring.close()]);
`;

const withEsbuildInNode = () =>
  withApp([ESBUILD], { 'source.js': inFunction(ALL_MODULES) }, async (folder) => {
    for (const [format, type] of [['esm', 'module'], ['cjs', 'commonjs']]) {
      await esbuild(folder, '--platform=node', `--format=${format}`);
      await writeFile(`${folder}/dist/package.json`, JSON.stringify({ type }));
      assert.equal(await run(folder, 'node', 'dist/main.js'), 'a b c\n');
    }
  });

const REPORTS_ERRORS = `import { open } from 'trilith';
open('store', { onNotice() {} }).then((store) => (document.title = store.place), (error) => (document.title = error.message));
`;

const errorsNameTheRemedy = () =>
  withApp([ESBUILD], { 'source.js': REPORTS_ERRORS }, async (folder) => {
    const titleWith = async (policy, ...flags) => {
      await esbuild(folder, '--format=esm', ...flags);
      await writeFile(`${folder}/dist/index.html`, withPolicy(policy));
      return withBrowser(async (browser) => {
        const page = await browser.tab();
        await page.goto(`${browser.origin}/app/index.html`);
        while ((await page.title()) === 'not loaded');
        return page.title();
      }, { app: `${folder}/dist` });
    };
    // A bundler that passes for one that copies files.
    assert.match(await titleWith(POLICY, '--conditions=production'), /HTTP status 404.*add "trilith-embedded" to the export conditions/);
    assert.equal(await titleWith(POLICY, '--conditions=production,trilith-embedded'), 'worker');
    assert.match(await titleWith("default-src 'self'; worker-src blob:"), /add 'wasm-unsafe-eval' to script-src/);
    assert.equal(await titleWith("script-src 'self' 'wasm-unsafe-eval'"), 'here');
  });

export const quick = {
  vite_7: withVite('7.3.8'),
  esbuild_for_a_page: withEsbuildInPage,
  esbuild_for_node: withEsbuildInNode,
  errors_of_loading_name_the_remedy: errorsNameTheRemedy,
};

export const long = {
  vite_5: withVite('5.4.21'),
  vite_6: withVite('6.4.6'),
  vite_8: withVite('8.4.4'),
  webpack: withWebpack,
};
