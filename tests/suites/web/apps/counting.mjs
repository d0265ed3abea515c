// An app that counts how often it was run: as a script for Node, as a page, and what there is to see of it.
import assert from 'node:assert/strict';
import { withBrowser } from '../harness.mjs';

/** Counts its runs. */
const COUNTS = `import { open } from 'trilith';
const store = await open('visits');
const visits = ((await store.get('visits')) ?? 0) + 1;
await store.put('visits', visits);
`;
export const IN_PAGE = `${COUNTS}document.title = \`\${store.place}: visit \${visits}\`;\n`;
export const IN_NODE = `${COUNTS}console.log(\`\${store.place}: visit \${visits}\`);\nawait store.close();\n`;
/** OPFS works only in a worker. */
export const WITH_REDIS = `import { createServer } from 'trilith/redis';
const server = await createServer('visits', { storage: 'opfs' });
document.title = \`worker: visit \${await server.call('INCR', 'visits')}\`;
`;
export const html = (head) => `<!doctype html><title>not loaded</title>${head}<script type="module" src="./main.js"></script>\n`;

/** The page counts on when it is loaded again, and its store runs in a worker. */
export const counts = async (browser, url) => {
  const page = await browser.tab();
  const failures = [];
  page.on('pageerror', (error) => failures.push(error.message));
  for (const visit of [1, 2]) {
    await page.goto(url);
    const title = `worker: visit ${visit}`;
    await page.waitForFunction((title) => document.title === title, title, { timeout: 20_000 }).catch(async () => {
      assert.fail(`${title} was expected; the page says ${await page.title()} ${failures.join()}`);
    });
  }
  await page.close();
};

/** The same, for a folder that is served as it is. */
export const servedFrom = (folder) => withBrowser((browser) => counts(browser, `${browser.origin}/app/index.html`), { app: folder });
