// Accessibility of the console, on a phone and a desktop, light and dark.
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { test } from 'node:test';
import { tour } from './console-tour.mjs';
import { withConsole } from './console.mjs';

const axe = await readFile(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');

const findingsOf = async (page, name) => {
  const findings = [];
  for (const width of [360, 390, 1440]) {
    await page.setViewportSize({ width, height: 844 });
    // Charts follow the viewport a frame later.
    await page.waitForFunction(() => document.documentElement.scrollWidth <= innerWidth).catch(() => assert.fail(`${name} is wider than ${width} px`));
    for (const colorScheme of width === 360 ? [] : ['light', 'dark']) {
      await page.emulateMedia({ colorScheme });
      await page.locator(`html[data-theme=${colorScheme}]`).waitFor();
      await page.waitForFunction(() => document.getAnimations().length === 0);
      const violations = await page.evaluate(async () => (await window.axe.run({ resultTypes: ['violations'] })).violations);
      findings.push(...violations.map(({ id, nodes: [node] }) => `${name}, ${width}, ${colorScheme}: ${id} at ${node.target}: ${node.failureSummary}`));
    }
  }
  return findings;
};

test('axe has no findings in any view, and no view is wider than a phone', () =>
  withConsole(async (page, { cli, nodes }) => {
    const findings = [];
    const inspect = async (name) => findings.push(...await findingsOf(page, name));
    await page.evaluate(`${axe}; undefined`);
    await tour(page, cli, inspect);
    cli('CONFIG SET requirepass secret', 'CLIENT KILL TYPE normal');
    await page.getByRole('heading', { name: 'Sign in' }).waitFor();
    await inspect('sign-in');
    process.kill(nodes[0].pid, 'SIGKILL');
    await page.getByText(/^Cannot reach the node/).waitFor();
    await inspect('alert');
    assert.deepEqual(findings, []);
  }, [], 2));
