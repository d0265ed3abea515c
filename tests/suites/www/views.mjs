// Takes the demo through every view and dialog, each with content in it.
import { ask, hurry, view } from './visit.mjs';

const click = (page, name) => page.getByRole('button', { name }).first().click();

const FILL = {
  Watch: async (page) => {
    await hurry(page);
    await page.keyboard.press('2');
    await click(page, 'Kill a node');
    await page.getByText('Every range has a leader again.').first().waitFor();
  },
  'Follow a request': async (page) => {
    await page.keyboard.press('Escape');
    await click(page, 'Send');
    await page.getByRole('slider', { name: 'Timeline' }).press('End');
    await page.locator('.hop').first().press('Enter');
    // Steps that are still to come have a colour of their own.
    await page.getByRole('slider', { name: 'Timeline' }).press('PageDown');
  },
  'Inside a node': (page) => page.getByText('Memtable', { exact: true }).waitFor(),
  'Break it': (page) => page.locator('.charts canvas').first().waitFor(),
  'Command line': async (page) => {
    for (const line of ['INFO', 'MULTI', 'HSET my:user name Alex']) await ask(page, line);
  },
  'Get Trilith': () => {},
};

export const VIEWS = Object.keys(FILL);

/** Calls `look` with the name of each state. Time is paused meanwhile. */
export const eachView = async (page, look) => {
  const lookPaused = async (name) => {
    await click(page, /^Pause$/);
    await look(name);
    await click(page, /^Resume$/);
  };
  for (const [name, fill] of Object.entries(FILL)) {
    await view(page, name);
    await fill(page);
    await lookPaused(name);
  }
  await view(page, 'Break it');
  await click(page, 'Job queue');
  await page.locator('[data-count=jobs-completed]').filter({ hasText: /[1-9]/ }).waitFor();
  await lookPaused('Job queue');
  for (const name of ['Share', 'Help']) {
    await click(page, name);
    await page.getByRole('dialog').locator('p').first().waitFor();
    await look(name);
    await page.keyboard.press('Escape');
  }
};
