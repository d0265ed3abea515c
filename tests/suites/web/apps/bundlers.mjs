// Apps with a bundler, which install the packed package, keep something, are loaded again and find it.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { readdir } from 'node:fs/promises';
import { QUIET, run, withApp } from './app.mjs';
import { counts, html, IN_PAGE, servedFrom, WITH_REDIS } from './counting.mjs';
import { withNewBrowser } from '../harness.mjs';

/** A build has only the module of the entry that the app imports. */
const hasOneModule = async (folder) => assert.equal((await readdir(folder)).filter((name) => name.endsWith('.wasm')).length, 1);

const withWebpack = (main) => () => {
  const build = `import webpack from 'webpack';
webpack({ mode: 'production', entry: './src/main.js', performance: { hints: false } }, (error, stats) => {
  if (error || stats.hasErrors() || stats.hasWarnings()) throw error ?? new Error(stats.toString());
});
`;
  const files = { 'src/main.js': main, 'build.js': build, 'dist/index.html': html('') };
  return withApp(['webpack@5.113.0'], files, async (folder) => {
    await run(folder, 'node', 'build.js');
    await hasOneModule(`${folder}/dist`);
    await servedFrom(`${folder}/dist`);
  });
};

export const an_app_with_webpack_counts_its_visits = withWebpack(IN_PAGE);
export const an_app_with_webpack_runs_a_redis_server = withWebpack(WITH_REDIS);

/** The page counts, served by a program of the app's own, which says its address. */
const countsServedBy = async (folder, ...given) => {
  const server = spawn('node', given, { cwd: folder, env: QUIET, stdio: ['ignore', 'pipe', 'inherit'] });
  try {
    let said = '';
    const url = await new Promise((resolve, reject) => {
      server.once('exit', () => reject(new Error(`the server has ended: ${said}`)));
      server.stdout.on('data', (chunk) => {
        said += chunk;
        const [found] = /http:\/\/127\.0\.0\.1:\d+/.exec(said.replace(/\x1b\[\d+m/g, '')) ?? [];
        if (found) resolve(`${found}/`);
      });
    });
    await withNewBrowser((browser) => counts(browser, url));
  } finally {
    server.kill();
  }
};

const withVite = (main) => () =>
  withApp(['vite@8.4.4'], { 'index.html': html(''), 'main.js': main }, async (folder) => {
    const vite = 'node_modules/vite/bin/vite.js';
    await run(folder, 'node', vite, 'build', '--base', './');
    await hasOneModule(`${folder}/dist/assets`);
    await servedFrom(`${folder}/dist`);
    await countsServedBy(folder, vite, '--host', '127.0.0.1', '--port', '0');
  });

export const an_app_with_vite_counts_its_visits_as_it_is_written_and_as_it_is_built = withVite(IN_PAGE);
export const an_app_with_vite_runs_a_redis_server = withVite(WITH_REDIS);

export const an_app_with_next_counts_its_visits = () => {
  const page = `'use client';
import { useEffect } from 'react';
import { open } from 'trilith';

const count = async () => {
${IN_PAGE.split('\n').slice(1).join('\n')}};

export default function Page() {
  useEffect(() => void count(), []);
  return <p>Visits</p>;
}
`;
  const layout = 'export default ({ children }) => <html><body>{children}</body></html>;\n';
  return withApp(['next@16.5.3', 'react@19.3.1', 'react-dom@19.3.1'], { 'app/page.js': page, 'app/layout.js': layout }, async (folder) => {
    const next = 'node_modules/next/dist/bin/next';
    await run(folder, 'node', next, 'build');
    await countsServedBy(folder, next, 'start', '--hostname', '127.0.0.1', '--port', '0');
  });
};
