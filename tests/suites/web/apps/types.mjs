// The programs in types/, compiled against the packed package by apps that check their libraries' declarations.
import assert from 'node:assert/strict';
import { cp, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { ROOT, run, withApp } from './app.mjs';

const TSC = path.join(ROOT, 'web/node_modules/typescript/bin/tsc');
const { devDependencies, exports } = JSON.parse(await readFile(path.join(ROOT, 'web/package.json'), 'utf8'));
const pinned = (name) => `${name}@${devDependencies[name]}`;

const STRICT = { strict: true, skipLibCheck: false, noEmit: true, noUncheckedSideEffectImports: true, target: 'es2022' };
const BUNDLED = { module: 'esnext', moduleResolution: 'bundler', types: [] };
const PAGE = { ...BUNDLED, lib: ['es2022', 'dom'] };
const WORKER = { ...BUNDLED, lib: ['es2022', 'webworker'] };
const NODE = { module: 'nodenext', lib: ['es2022'], types: ['node'] };

const compile = async (folder, options, files) => {
  await cp(new URL('types', import.meta.url), folder, { recursive: true });
  await writeFile(path.join(folder, 'tsconfig.json'), JSON.stringify({ compilerOptions: { ...STRICT, ...options }, files }));
  await run(folder, 'node', TSC);
};

export const the_programs_import_every_entry = async () => {
  const texts = await Promise.all(['entries', 'level', 'clients'].map((name) => readFile(new URL(`types/${name}.ts`, import.meta.url), 'utf8')));
  const missing = Object.keys(exports).filter((entry) => exports[entry].types && !texts.join().includes(`'trilith${entry.slice(1)}'`));
  assert.deepEqual(missing, []);
};

export const types_hold_without_the_optional_peer = () =>
  withApp([pinned('@types/node')], {}, async (folder) => {
    await compile(folder, PAGE, ['entries.ts', 'page.ts']);
    await compile(folder, WORKER, ['entries.ts']);
    await compile(folder, NODE, ['entries.ts', 'node.ts']);
    // Shows that the peer is absent, and that the package's declarations are checked.
    await assert.rejects(compile(folder, NODE, ['level.ts']), /trilith\/dist\/level\/.*Cannot find module 'abstract-level'/);
  });

export const types_hold_with_abstract_level = () =>
  withApp([pinned('@types/node'), pinned('abstract-level')], {}, async (folder) => {
    // abstract-level's own declarations need Node's, also in a page.
    await compile(folder, { ...PAGE, types: ['node'] }, ['level.ts', 'page.ts']);
    await compile(folder, NODE, ['level.ts', 'entries.ts', 'node.ts']);
  });

export const types_hold_with_the_redis_clients = () =>
  withApp([pinned('@types/node'), pinned('ioredis'), pinned('redis')], {}, (folder) => compile(folder, NODE, ['clients.ts']));

/** TypeScript 5 then ignores `exports`. With `node16`, it refuses to `require` the declarations of an ES module. */
export const a_commonjs_program_compiles_and_runs = () =>
  withApp(['typescript@5.9.3', ...['@types/node', 'abstract-level', 'ioredis'].map(pinned)], { 'package.json': '{}' }, async (folder) => {
    await cp(new URL('types/commonjs.ts', import.meta.url), path.join(folder, 'main.ts'));
    for (const module of ['commonjs', 'node16']) {
      await run(folder, 'node', 'node_modules/typescript/bin/tsc', '--strict', '--target', 'es2022', '--module', module, '--esModuleInterop', 'main.ts');
      // As in versions of Node before 20.19.
      assert.equal(await run(folder, 'node', '--no-experimental-require-module', 'main.js'), 'a b c d e f g\n');
    }
  });
