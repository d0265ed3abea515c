// Prepares the package for packing, in web or in the repository's root. Never leaves quick or outdated files to be packed,
// and never touches a build that is optimised and current: other tests may be reading it.
import { cp, rm } from 'node:fs/promises';
import path from 'node:path';
import { copyToConsole, log, WEB } from './progress.mjs';
import { ensureNodeModules, ensureRust, npm } from './tools.mjs';
import { buildTs, tsStamp } from './ts.mjs';
import { buildWasm, wasmStamp } from './wasm.mjs';

const ROOT = path.resolve(WEB, '..');

const ensureBuilt = async () => {
  copyToConsole();
  if (!wasmStamp.isCurrent()) {
    log('building the optimised package from source, which takes several minutes');
    await ensureRust();
    await ensureNodeModules();
    await buildWasm();
  }
  if (!tsStamp.isCurrent()) {
    await ensureNodeModules();
    await buildTs();
    log('the package is built');
  }
  // The README refers to the guides, which an installed package cannot otherwise reach.
  await cp(path.join(ROOT, 'docs/embedding-javascript.md'), path.join(WEB, 'dist/guide.md'));
  await cp(path.join(ROOT, 'docs/redis-in-javascript.md'), path.join(WEB, 'dist/redis/guide.md'));
};

/** The script `prepack` of web. Not `prepare`, which `npm ci` runs, in web and in www. */
export const prepack = async () => {
  await ensureBuilt();
  for (const name of ['LICENSE-MIT', 'LICENSE-APACHE']) await cp(path.join(ROOT, name), path.join(WEB, name));
};

/**
 * npm prepares a git dependency twice: in a nested `npm install`, whose output it always hides, and again when it packs the
 * clone. Only the second run obeys `--foreground-scripts`, and only there is `npm_package_resolved` the clone's path.
 */
const isFollowedByVisibleRun = ({ _PACOTE_NO_PREPARE_, npm_config_foreground_scripts, npm_package_resolved }) =>
  _PACOTE_NO_PREPARE_ && npm_config_foreground_scripts === 'true' && !path.isAbsolute(npm_package_resolved ?? '');

/** The script `prepare` of the root, the only one that npm runs for a git dependency. Copies what web would pack to ./dist. */
export const prepareRoot = async () => {
  if (isFollowedByVisibleRun(process.env)) return;
  await ensureBuilt();
  // An array before npm 12, and an object by package name since.
  const [{ files }] = Object.values(JSON.parse(await npm(['pack', '--dry-run', '--json'], { capture: true })));
  await rm(path.join(ROOT, 'dist'), { recursive: true, force: true });
  for (const { path: file } of files) {
    if (file.startsWith('dist/')) await cp(path.join(WEB, file), path.join(ROOT, file));
  }
};
