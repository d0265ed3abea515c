// The tests in runners/, in Jest and Vitest, with each of the set-ups that the manual describes.
import assert from 'node:assert/strict';
import { readdir, readFile, writeFile } from 'node:fs/promises';
import { transform } from '../../../../web/node_modules/esbuild/lib/main.js';
import { run, withApp } from './app.mjs';

const LIBRARIES = ['abstract-level@3.1.1', 'connect-redis@8.1.0', 'express-session@1.19.0', 'keyv@5.6.0', 'rate-limiter-flexible@11.6.2'];
const CLIENTS = ['bullmq@6.9.0', 'ioredis@6.0.0', 'redis@6.3.1'];
/** This BullMQ installs a copy of ioredis for itself. */
const OLD_CLIENTS = ['bullmq@5.81.6', 'ioredis@5.6.1', 'redis@5.8.3'];
const JEST = ['jest@30.5.2', 'jest-environment-jsdom@30.5.2'];
const OLD_JEST = ['jest@29.7.0', 'jest-environment-jsdom@29.7.0'];
const VITEST = ['vitest@4.1.12', 'jsdom@26.1.0'];

const sources = async (convert) => {
  const folder = new URL('runners/', import.meta.url);
  const read = async (name) => [name, await convert(await readFile(new URL(name, folder), 'utf8'))];
  return Object.fromEntries(await Promise.all((await readdir(folder)).map(read)));
};

/** As Babel and ts-jest do it. The comment at the top selects the environment. */
const toCommonJs = async (text) => (/^\/\*\*\n[^]*?\*\/\n/.exec(text)?.[0] ?? '') + (await transform(text, { format: 'cjs', supported: { 'dynamic-import': false } })).code;

const JEST_MOCKS = `jest.mock('ioredis', () => require('trilith/ioredis'));
jest.mock('redis', () => require('trilith/node-redis'));
`;

/** Jest exits only if the server stops with the test file. */
const LEFT_BLOCKED = `import Redis from 'trilith/ioredis';
test('an ES module leaves a command blocked', async () => {
  const redis = new Redis();
  expect(await redis.ping()).toBe('PONG');
  redis.blpop('list', 0);
});
`;

/** Jest reports open handles, and access to a finished test's globals, without failing. */
const inJest = (packages, config) => async () => {
  const files = { 'package.json': '{}', 'mocks.js': JEST_MOCKS, 'blocked.mjs': LEFT_BLOCKED, 'jest.config.json': JSON.stringify({ ...config, testTimeout: 30_000 }), ...(await sources(toCommonJs)) };
  await withApp([...LIBRARIES, ...packages], files, async (folder) => {
    const output = await run(folder, 'sh', '-c', 'node node_modules/jest/bin/jest.js --detectOpenHandles 2>&1');
    assert.match(output, /Test Suites: 5 passed/);
    assert.doesNotMatch(output, /open handle|did not exit|Warning|console\./);
    const jest = (...args) => run(folder, 'timeout', '60', 'node', '--experimental-vm-modules', 'node_modules/jest/bin/jest.js', '--config={}', ...args);
    await jest('--testRegex=blocked.mjs', '--moduleFileExtensions=js', '--moduleFileExtensions=mjs', '--moduleFileExtensions=json');
    await assert.rejects(jest('early-timers', '--setupFiles=trilith/ioredis/register'), /configure moduleNameMapper/);
  });
};

const inVitest = (packages) => async () =>
  withApp([...LIBRARIES, ...packages], await sources((text) => text), async (folder) => {
    const vitest = async (test, env, ...filters) => {
      await writeFile(`${folder}/vitest.config.js`, `export default ${JSON.stringify({ test: { ...test, globals: true, testTimeout: 30_000 } })};\n`);
      await run(folder, 'env', ...env, 'node', 'node_modules/vitest/vitest.mjs', 'run', ...filters);
    };
    await vitest({ alias: { ioredis: 'trilith/ioredis', redis: 'trilith/node-redis' } }, ['PASS_CLIENTS=1']);
    await vitest({ setupFiles: ['trilith/ioredis/register'] }, [], 'libraries');
  });

export const quick = {
  jest_with_mocks: inJest([...JEST, ...CLIENTS], { setupFiles: ['./mocks.js'] }),
  vitest_with_aliases_and_with_a_setup_file: inVitest([...VITEST, ...CLIENTS]),
};

export const long = {
  older_versions_in_jest_with_a_name_mapper: inJest([...OLD_JEST, ...OLD_CLIENTS], { moduleNameMapper: { '^ioredis$': 'trilith/ioredis', '^redis$': 'trilith/node-redis' } }),
  older_versions_in_vitest: inVitest(['vitest@3.2.7', 'jsdom@26.1.0', ...OLD_CLIENTS]),
};
