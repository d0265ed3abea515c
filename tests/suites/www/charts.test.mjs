// The charts of the "Break it" view.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { act, ask, hurry, until, view, visit } from './visit.mjs';

/** Runs in the page: records every label that a chart draws, and whether it lies within the canvas. */
const recordLabels = () => {
  const { fillText } = CanvasRenderingContext2D.prototype;
  window.labels = [];
  CanvasRenderingContext2D.prototype.fillText = function (text, x, y) {
    const box = this.measureText(text);
    const fits = x >= box.actualBoundingBoxLeft && x + box.actualBoundingBoxRight <= this.canvas.width
      && y >= box.actualBoundingBoxAscent && y + box.actualBoundingBoxDescent <= this.canvas.height;
    if (this.canvas.closest('.charts')) window.labels.push({ text, fits });
    fillText.call(this, text, x, y);
  };
};

test('axis labels are not cut off', () =>
  visit(async (page) => {
    await page.evaluate(recordLabels);
    await view(page, 'Break it');
    await page.getByRole('slider', { name: 'Speed' }).press('End');
    await act(page, 'load 0');
    await ask(page, 'BLPOP empty 11');
    await until('a long label is drawn', () => page.evaluate(() => window.labels.some(({ text }) => /^\d{5} ms/.test(text))));
    assert.deepEqual(await page.evaluate(() => window.labels.filter(({ fits }) => !fits)), []);
  }));

test('the verdict and the chart agree on rejected and unknown requests', () =>
  visit(async (page) => {
    await view(page, 'Break it');
    await hurry(page);
    await until('writes flow', () => page.evaluate(() => window.trilith.frame().acknowledged > 30));
    await act(page, 'kill 1');
    await act(page, 'load 0');
    await ask(page, 'GET rejected');
    await until('all requests are answered', () => page.evaluate(() => window.trilith.frame().open === 0));
    const { refused, unknown } = await page.evaluate(() => window.trilith.check());
    assert.ok(refused > 0 && unknown > 0);
    await page.getByRole('img', { name: `, ${refused} rejected, ${unknown} with an unknown outcome` }).waitFor();
    await page.getByText(`Rejected requests: ${refused}. Writes with an unknown outcome: ${unknown}.`).waitFor();
  }));
