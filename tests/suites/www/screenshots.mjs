// Takes screenshots: `node screenshots.mjs [VIEW...]`. Those that the manual shows go to docs/images, and the others to
// target/screenshots. The ring is always the same one. `console` is that of three real nodes, and needs the server binary.
import { mkdir } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import { tour } from './console-tour.mjs';
import { awaitBalance, withConsole } from './console.mjs';
import { hurry, view, visit } from './visit.mjs';

const images = fileURLToPath(new URL('../../../docs/images/', import.meta.url));
const others = fileURLToPath(new URL('../../../target/screenshots/', import.meta.url));
const IN_MANUAL = ['console-1440-light', 'console-keys', 'watch-1440-light'];
const pathOf = (name) => `${IN_MANUAL.includes(name) ? images : others}${name}.png`;
const SIZES = { 1440: 900, 768: 1024, 360: 740 };

/** What is done before each picture. */
const VIEWS = {
  watch: async (page) => {
    await page.keyboard.press('2');
    await page.keyboard.press('Alt+k');
    await page.keyboard.press('Escape');
    await page.waitForTimeout(4000);
  },
  follow: async (page) => {
    if (await page.getByRole('button', { name: 'Node 2, dead' }).isVisible()) {
      await page.keyboard.press('2');
      await page.keyboard.press('Alt+k');
      await page.keyboard.press('Escape');
    }
    await view(page, 'Follow a request');
    await page.getByRole('button', { name: 'Send' }).click();
    await page.locator('.way li').first().waitFor();
    await page.getByRole('slider', { name: 'Timeline' }).press('End');
  },
  inside: async (page) => {
    await view(page, 'Inside a node');
    await hurry(page);
    await page.evaluate(() => window.trilith.act('load 200 2000 uniform 0 200'));
    // Until there is a table to be seen.
    await page.locator('.table').first().waitFor();
    await page.evaluate(() => window.trilith.act('load 80 200 uniform 0 16'));
  },
  break: async (page) => {
    await view(page, 'Break it');
    await page.getByRole('button', { name: 'Add a node' }).click();
    await page.getByText(/of ranges change leader/).waitFor();
  },
  ask: async (page) => {
    await view(page, 'Command line');
    for (const line of ['SET my:name Alex', 'GET my:name', 'EXPLAIN GET my:name']) {
      await page.getByRole('textbox', { name: 'Command' }).fill(line);
      await page.keyboard.press('Enter');
      await page.waitForTimeout(1500);
    }
  },
};

/** Takes a page's picture in each size and colour. */
const take = async (page, name) => {
  for (const colorScheme of ['light', 'dark']) {
    await page.emulateMedia({ colorScheme });
    for (const [width, height] of Object.entries(SIZES)) {
      await page.setViewportSize({ width: Number(width), height });
      await page.waitForTimeout(400);
      await page.screenshot({ path: pathOf(`${name}-${width}-${colorScheme}`) });
    }
  }
  await page.setViewportSize({ width: 1440, height: 900 });
  console.log(name);
};

/** The key browser, and three nodes of which one is down. */
const takeConsole = () =>
  withConsole(async (page, { nodes, cli }) => {
    await awaitBalance(page);
    await page.setViewportSize({ width: 1440, height: 720 });
    await tour(page, cli, (name) => name === 'json' && page.screenshot({ path: pathOf('console-keys') }));
    await view(page, 'Nodes');
    // Forget the events of rebalancing.
    await page.reload();
    await awaitBalance(page);
    process.kill(nodes[1].pid, 'SIGKILL');
    await page.getByText('Node 2 is down.').waitFor();
    await page.getByText(/took over \d+ ranges\.$/).first().waitFor();
    await take(page, 'console');
  });

await mkdir(others, { recursive: true });
const words = process.argv.slice(2);
const isWanted = (name) => words.length === 0 || words.includes(name);
const views = Object.entries(VIEWS).filter(([name]) => isWanted(name));
if (views.length > 0) {
  await visit(async (page) => {
    for (const [name, prepare] of views) {
      await prepare(page);
      await take(page, name);
    }
  }, { size: { width: 1440, height: 900 } });
}
if (isWanted('console')) await takeConsole();
