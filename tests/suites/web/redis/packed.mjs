// `trilith/redis` and `npx trilith` in an app that has installed the packed package, and has no Rust on its PATH.
import { readdir, readFile } from 'node:fs/promises';
import path from 'node:path';
import { ROOT, run, withApp } from '../apps/app.mjs';

const NATIVE = path.resolve(process.env.TRILITH_BIN ?? path.join(ROOT, 'target/debug/trilith'));
const PATH = process.env.PATH.split(path.delimiter).filter((entry) => !/cargo|rustup/.test(entry)).join(path.delimiter);

const read = (...parts) => readFile(path.join(ROOT, ...parts), 'utf8');

const sourcesIn = async (folder) => {
  const names = (await readdir(path.join(ROOT, folder))).filter((name) => name.endsWith('.js'));
  return Object.fromEntries(await Promise.all(names.map(async (name) => [name, await read(folder, name)])));
};

const pinned = (versions, ...names) => names.map((name) => `${name}@${versions[name]}`);

export const clients_run_against_npx_trilith = async () => {
  const { dependencies, devDependencies } = JSON.parse(await read('tests/suites/clients/package.json'));
  const clients = pinned({ ...dependencies, ...devDependencies }, 'ioredis', 'redis', 'bullmq');
  await withApp(clients, await sourcesIn('tests/suites/web/redis/app'), (folder) =>
    run(folder, 'env', `PATH=${PATH}`, `TRILITH_BIN=${NATIVE}`, 'node', '--test', '--test-reporter=spec'));
};

export const the_vitest_example_passes = async () => {
  const { devDependencies } = JSON.parse(await read('web/examples/vitest/package.json'));
  await withApp(pinned(devDependencies, 'ioredis', 'bullmq', 'vitest'), await sourcesIn('web/examples/vitest'), (folder) =>
    run(folder, 'env', `PATH=${PATH}`, 'npx', '--no', 'vitest', 'run', '--testTimeout=60000'));
};
