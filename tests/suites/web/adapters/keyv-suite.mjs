// Keyv's own suite over a store in files: `node adapters/keyv-suite.mjs`. It wants Keyv 5, and brings much with it: so it has an app
// of its own.
import { run, withApp } from '../apps/app.mjs';

const SUITE = `import { Keyv } from 'keyv';
import suite, { keyvIteratorTests } from '@keyv/test-suite';
import { open } from 'trilith';
import { KeyvTrilith } from 'trilith/keyv';
import * as vitest from 'vitest';

const shared = await open('keyv');
const store = () => new KeyvTrilith(shared);
suite(vitest, Keyv, store);
keyvIteratorTests(vitest, Keyv, store);
vitest.afterAll(() => shared.close());
`;

await withApp(['@keyv/test-suite@2.1.2', 'keyv@5.6.0'], { 'keyv.test.js': SUITE }, async (folder) => {
  console.log(await run(folder, 'node', 'node_modules/vitest/vitest.mjs', 'run', '--reporter=verbose'));
});
