// The job queue scenario.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ask, count, until, view, visit } from './visit.mjs';

const finished = async (page) => {
  await page.getByRole('slider', { name: 'Speed' }).press('End');
  await page.getByRole('region', { name: 'Job queue' }).getByText('finished').waitFor();
  return Promise.all(['queued', 'completed', 'lost'].map((name) => count(page, `jobs-${name}`)));
};

test('every job is completed although the queue’s leader is killed', () =>
  visit(async (page) => {
    const range = Number(/range (\d+)/.exec(await ask(page, 'EXPLAIN GET {jobs}'))[1]);
    await page.getByRole('button', { name: 'Run a job queue' }).click();
    await until('jobs are queued', async () => (await count(page, 'jobs-queued')) > 0);
    const leader = await page.evaluate((range) => window.trilith.frame().master(range), range);
    assert.deepEqual(await finished(page), [40, 40, 0]);
    await page.getByText(/^[1-9]\d* commands? retried/).waitFor();
    await page.getByRole('button', { name: 'Resume', exact: true }).click();
    assert.equal(await ask(page, 'SCARD {jobs}:done'), 40);
    assert.match((await page.evaluate(() => window.trilith.record())).script, new RegExp(`RPUSH.* kill ${leader} .*RPUSH`));
  }));

const WEAK = ['trilith-ring 1', 'nodes=5 quorum=3,1,1 seed=11', '# clients: job-queue', '2050000 delay 40', '2500000 partition 3', '5500000 heal', '36000000000 end'];

test('jobs that a failover loses with W=1 are counted', () =>
  visit(async (page) => {
    await view(page, 'Break it');
    const [queued, , lost] = await finished(page);
    assert.ok(lost > 0);
    await view(page, 'Command line');
    await page.keyboard.type('SCARD {jobs}:done\n');
    assert.equal(await page.locator('.terminal').getByText('(integer)').textContent(), `(integer) ${queued - lost}`);
  }, { address: `#run=${encodeURIComponent(WEAK.join('\n'))}` }));
