// The application is built on the npm package in web/: builds that first, where it has not been. With `--quick` modules
// do that are larger than they have to be.
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

const web = new URL('../../web/', import.meta.url);

const run = (...words) => {
  const { status } = spawnSync('npm', words, { cwd: fileURLToPath(web), stdio: 'inherit', shell: process.platform === 'win32' });
  if (status !== 0) process.exit(status ?? 1);
};

const quick = process.argv.includes('--quick');
const has = (file) => existsSync(new URL(`dist/${file}`, web));
if (!has('ring.js') || (has('quick') && !quick)) {
  console.log('Building the trilith npm package first. This takes a few minutes and is only needed once.');
  run('ci');
  run('run', quick ? 'build:quick' : 'build');
}
