// A Next.js app with a store in the browser, and a store and a Redis server that a page and a route share on the server.
import assert from 'node:assert/strict';
import { rm, writeFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { run, withApp, withServer } from './app.mjs';
import { counts, IN_PAGE } from './counting.mjs';
import { withNewBrowser } from '../harness.mjs';

const NEXT = 'node_modules/next/dist/bin/next';
const LISTEN = ['--hostname', '127.0.0.1', '--port', '0'];

const counter = (label) => `import { open } from 'trilith';
import { createServer } from 'trilith/redis';

let opened;
export const count = async () => {
  const [store, server] = await (opened ??= Promise.all([open('data/store', { shared: true }), createServer('data/server', { shared: true })]));
  const visits = ((await store.get('visits')) ?? 0) + 1;
  await store.put('visits', visits);
  return \`${label} \${visits} \${await server.call('INCR', 'visits')}\`;
};
`;

const FILES = {
  'counter.js': counter('first'),
  'app/layout.js': 'export default function Layout({ children }) { return <html><body>{children}</body></html>; }\n',
  'app/page.js': `'use client';
import { useEffect } from 'react';
import { open } from 'trilith';

const count = async () => {
${IN_PAGE.split('\n').slice(1).join('\n')}};
// React runs effects twice in development.
let counted;

export default function Page() {
  useEffect(() => void (counted ??= count()), []);
  return <p>Visits</p>;
}
`,
  'app/rendered/page.js': `import { count } from '../../counter.js';
export const dynamic = 'force-dynamic';
export default async function Page() { return <p>{await count()}</p>; }
`,
  'app/route/route.js': `import { count } from '../../counter.js';
export const GET = async () => new Response(await count());
`,
};

const textAt = async (url) => (await fetch(url)).text();

const checkBothSides = async (url) => {
  assert.equal(await textAt(`${url}route`), 'first 1 1');
  assert.match(await textAt(`${url}rendered`), /<p>first 2 2<\/p>/);
  assert.equal(await textAt(`${url}route`), 'first 3 3');
  await withNewBrowser((browser) => counts(browser, url));
};

const checkHotReload = async (folder, url) => {
  await writeFile(`${folder}/counter.js`, counter('second'));
  for (let visits = 4; ; visits++) {
    const text = await textAt(`${url}route`);
    if (text === `second ${visits} ${visits}`) return;
    assert.equal(text, `first ${visits} ${visits}`);
    await sleep(200);
  }
};

const withBundler = (flag) => () =>
  withApp(['next@16.5.3', 'react@19.3.1', 'react-dom@19.3.1'], FILES, async (folder) => {
    await run(folder, 'node', NEXT, 'build', flag);
    await withServer(folder, [NEXT, 'start', ...LISTEN], checkBothSides);
    await rm(`${folder}/data`, { recursive: true });
    await withServer(folder, [NEXT, 'dev', flag, ...LISTEN], async (url) => {
      await checkBothSides(url);
      await checkHotReload(folder, url);
    });
  });

export const next_with_turbopack = withBundler('--turbopack');
export const next_with_webpack = withBundler('--webpack');
