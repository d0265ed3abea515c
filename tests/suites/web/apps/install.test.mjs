// The package from source, as users get it: installed from a git URL, and packed in a fresh clone. Both start from the last
// commit, not from the working tree, and compile from scratch for minutes. build.mjs has the quick tests of the same scripts.
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, readFile, readdir, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { after, describe, test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { ROOT, run, runInTerminal } from './app.mjs';

const folder = await mkdtemp(path.join(tmpdir(), 'trilith-install-'));
after(() => rm(folder, { recursive: true, force: true }));

const PROGRAM = `
import { open } from 'trilith';
import { createServer } from 'trilith/redis';
import { openRing } from 'trilith/ring';

const store = await open('data');
console.log(await store.get('key'));
await store.put('key', 'value');
await store.close();
(await openRing({ nodes: 3, seed: 1 })).close();
const server = await createServer();
if (await server.call('EVAL', 'return 6 * 7', 0) !== 42) throw new Error('wrong result from Lua');
await server.close();
`;

/** Installs `source` in an empty folder and checks the package. Returns what the terminal showed. */
const installAndCheck = async (t, name, source) => {
  const app = path.join(folder, name);
  await mkdir(app);
  // Without it npm would install into any project above the temporary directory.
  await writeFile(path.join(app, 'package.json'), '{}');
  const shown = await runInTerminal(app, 'npm', 'install', '--no-audit', '--no-fund', source);
  await writeFile(path.join(app, 'main.mjs'), PROGRAM);
  for (const expected of ['undefined\n', 'value\n']) assert.equal(await run(app, 'node', 'main.mjs'), expected);

  const installed = path.join(app, 'node_modules/trilith');
  const { exports } = JSON.parse(await readFile(path.join(installed, 'package.json'), 'utf8'));
  const targetsOf = (target) => (typeof target === 'string' ? [target] : Object.values(target).flatMap(targetsOf));
  const targets = targetsOf(exports);
  for (const file of [...targets, 'README.md', 'dist/guide.md', 'dist/redis/guide.md', 'LICENSE-MIT', 'LICENSE-APACHE']) await stat(path.join(installed, file));
  for (const file of targets.filter((target) => target.endsWith('.wasm'))) {
    const bytes = await readFile(path.join(installed, file));
    // wasm-opt removes the names, and a quick build does not run it.
    assert.equal(WebAssembly.Module.customSections(new WebAssembly.Module(bytes), 'name').length, 0, `${file} is not optimised`);
    t.diagnostic(`${name}: ${file} has ${bytes.length} bytes`);
  }
  assert.deepEqual((await readdir(path.join(app, 'node_modules'))).filter((entry) => !entry.startsWith('.')), ['trilith']);
  return shown;
};

const assertProgress = (shown) => assert.match(shown, /compiling module 1 of 3[^]*Compiling trilith-web [^]*the package is built/);

describe('from source', { concurrency: 2 }, () => {
  test('the package from a git URL stores and reads a key', async (t) => {
    assertProgress(await installAndCheck(t, 'from-git', `git+${pathToFileURL(ROOT)}`));
  });

  test('the package that a fresh clone packs stores and reads a key', async (t) => {
    const clone = path.join(folder, 'clone');
    await run(folder, 'git', 'clone', '--quiet', ROOT, clone);
    const tarballIn = async (directory) => path.join(directory, (await readdir(directory)).find((name) => name.endsWith('.tgz')));
    const web = path.join(clone, 'web');
    assertProgress(await runInTerminal(web, 'npm', 'pack'));
    await installAndCheck(t, 'from-web', await tarballIn(web));
    assert.doesNotMatch(await runInTerminal(clone, 'npm', 'pack'), /compiling/);
    await installAndCheck(t, 'from-root', await tarballIn(clone));
    assert.equal(await run(clone, 'git', 'status', '--porcelain'), '');
  });
});
