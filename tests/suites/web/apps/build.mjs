// The scripts in web/build, in a copy of the sources and with a stand-in for Rust: when they compile, and what they say if
// they cannot. install.test.mjs runs them with the real compiler.
import assert from 'node:assert/strict';
import { appendFile, cp, mkdir, mkdtemp, readFile, rm, stat, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { ROOT, run, runInTerminal } from './app.mjs';

const SOURCES = [
  'package.json', 'rust-toolchain.toml', 'LICENSE-MIT', 'LICENSE-APACHE', 'engine/src/lib.rs', 'docs/embedding-javascript.md',
  'docs/redis-in-javascript.md',
  ...['package.json', 'tsconfig.json', 'README.md', 'ts', 'build'].map((name) => `web/${name}`),
];

/** Shell scripts. `cargo run ... -- STEP OUT` copies the real glue, and writes its arguments in place of the module. */
const TOOLS = {
  cargo: `[ "$1" = run ] || exit 0
while [ "$1" != -- ]; do shift; done
shift
PATH=$REAL_PATH
mkdir -p "$2" && cp "$REAL_WEB/$2/trilith.js" "$REAL_WEB/$2/trilith.d.ts" "$2" && echo "$*" >"$2/trilith_bg.wasm"`,
  rustc: 'echo "$COPY/libraries"',
  rustup: '[ "$*" = "target add wasm32-unknown-unknown" ] && : >"$COPY/libraries"',
};

/** Gives `use` a copy of the sources. Its PATH has Node, npm, sh and these tools, and so no real Rust. */
const withCopy = async (tools, use) => {
  const root = await mkdtemp(path.join(tmpdir(), 'trilith-build-'));
  const at = (name) => path.join(root, name);
  try {
    for (const name of SOURCES) await cp(path.join(ROOT, name), at(name), { recursive: true, filter: (file) => path.basename(file) !== 'target' });
    await symlink(path.join(ROOT, 'web/node_modules'), at('web/node_modules'));
    await mkdir(at('bin'));
    for (const name of ['node', 'npm', 'sh']) await symlink((await run(root, 'sh', '-c', `command -v ${name}`)).trim(), at(`bin/${name}`));
    for (const [name, script] of Object.entries(tools)) await writeFile(at(`bin/${name}`), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
    const env = ['env', `PATH=${at('bin')}`, `COPY=${root}`, `REAL_WEB=${ROOT}/web`, `REAL_PATH=${process.env.PATH}`];
    // In a terminal of their own, or the progress would appear in that of the tests.
    await use({ at, sh: (directory, script) => runInTerminal(at(directory), ...env, 'sh', '-c', script) });
  } finally {
    await rm(root, { recursive: true, force: true });
  }
};

export const packing_rebuilds_quick_and_outdated_stages_only = () =>
  withCopy(TOOLS, async ({ at, sh }) => {
    await writeFile(at('web/ts/extra.ts'), 'export {};\n');
    const stagesOfPack = async () => (await sh('web', 'npm pack --dry-run')).match(/(?<=compiling )(module 1|TypeScript)/g) ?? [];
    assert.deepEqual(await stagesOfPack(), ['module 1', 'TypeScript']);
    assert.deepEqual(await stagesOfPack(), []);

    await sh('web', 'npm run build:quick');
    assert.match(await readFile(at('web/dist/wasm/trilith_bg.wasm'), 'utf8'), /--quick/);
    assert.deepEqual(await stagesOfPack(), ['module 1', 'TypeScript']);
    assert.doesNotMatch(await readFile(at('web/dist/wasm/trilith_bg.wasm'), 'utf8'), /--quick/);
    await assert.rejects(stat(at('web/dist/quick')));

    await appendFile(at('engine/src/lib.rs'), '\n');
    assert.deepEqual(await stagesOfPack(), ['module 1']);
    await stat(at('web/dist/extra.js'));
    await rm(at('web/ts/extra.ts'));
    assert.deepEqual(await stagesOfPack(), ['TypeScript']);
    await assert.rejects(stat(at('web/dist/extra.js')));
  });

export const the_root_packs_the_same_code_and_shows_progress_when_redirected = () =>
  withCopy(TOOLS, async ({ at, sh }) => {
    const filesOf = async (name) => Object.values(JSON.parse(await readFile(at(name), 'utf8')))[0].files.map((file) => file.path).filter((file) => !file.endsWith('README.md'));
    assert.match(await sh('.', 'npm pack --json >root.json 2>/dev/null'), /compiling module 3 of 3/);
    await sh('web', 'npm pack --json >../web.json');
    const files = await filesOf('root.json');
    assert.ok(files.includes('dist/wasm/trilith_bg.wasm'));
    assert.ok(files.includes('dist/guide.md'));
    assert.deepEqual(files, await filesOf('web.json'));
  });

export const missing_rust_fails_with_a_remedy = async () => {
  const { cargo, rustc } = TOOLS;
  const cases = [
    [{}, /needs Rust .* Install it from https:\/\/rustup\.rs/],
    [{ cargo: 'exit 1' }, /Run `rustup toolchain install \d/],
    [{ cargo, rustc }, /target \S+ is not installed\. Run `rustup target add/],
    [{ cargo, rustc, rustup: 'exit 0' }, /target \S+ is not installed/],
  ];
  for (const [tools, message] of cases) await withCopy(tools, ({ sh }) => assert.rejects(sh('web', 'npm pack'), message));
};

export const an_installation_without_a_terminal_shows_progress = () =>
  withCopy(TOOLS, async ({ at, sh }) => {
    await mkdir(at('app'));
    await writeFile(at('app/package.json'), '{}');
    for (const name of ['cat', 'setsid']) await symlink((await run(at('.'), 'sh', '-c', `command -v ${name}`)).trim(), at(`bin/${name}`));
    await sh('app', 'setsid --wait npm install --install-links --no-audit --no-fund .. 2>&1 | cat >output');
    assert.deepEqual((await readFile(at('app/output'), 'utf8')).match(/compiling module 1 .*/g), ['compiling module 1 of 3, the simulated cluster']);
  });
