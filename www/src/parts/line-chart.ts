// Draws lines over time, with axes, on a canvas. A chart library would be a third of the console's size.
import { colourNamed, readPalette } from '../picture/palette.js';

/** Seconds in ascending order, then the values of each line. `null` leaves a gap. */
export type Columns = readonly [readonly number[], ...(readonly (number | null)[])[]];

/** Between a label and the plot, and between a label and the edge. */
const LABEL_GAP = 5;
/** The right one has room for half of the last label on the time axis. The left one grows with its labels. */
const MARGINS = { top: 10, right: 26, bottom: 24, left: 48 };
const MIN_TICK_SPACING = { x: 60, y: 20 };

/** Round numbers from `min` to `max`, which divide it into at most `intervals` parts. */
const ticks = (min: number, max: number, intervals: number): number[] => {
  const minStep = (max - min) / Math.max(1, intervals);
  const magnitude = 10 ** Math.floor(Math.log10(minStep));
  const step = magnitude * ([1, 2, 5].find((factor) => factor * magnitude >= minStep) ?? 10);
  const first = Math.ceil(min / step);
  // Rounding removes floating-point noise from the labels.
  return Array.from({ length: Math.floor(max / step) - first + 1 }, (_, index) => Number(((first + index) * step).toPrecision(12)));
};

const strokeLine = (context: CanvasRenderingContext2D, points: readonly (readonly [number, number] | null)[]): void => {
  context.beginPath();
  for (const [index, point] of points.entries()) {
    if (!point) continue;
    // With a little length, so that a point between two gaps shows as a dot.
    if (!points[index - 1]) context.moveTo(point[0] - 0.01, point[1]);
    context.lineTo(...point);
  }
  context.stroke();
};

export const drawChart = (canvas: HTMLCanvasElement, [seconds, ...lines]: Columns, colours: readonly string[], unit: string): void => {
  const { clientWidth: width, clientHeight: height } = canvas;
  const { soft, line, font } = readPalette();
  // Setting the size also clears the canvas.
  canvas.width = Math.round(width * devicePixelRatio);
  canvas.height = Math.round(height * devicePixelRatio);
  const context = canvas.getContext('2d')!;
  context.scale(devicePixelRatio, devicePixelRatio);
  Object.assign(context, { font: `11px ${font}`, fillStyle: soft, strokeStyle: line, textAlign: 'right', textBaseline: 'middle' });

  const [top, right, bottom] = [MARGINS.top, width - MARGINS.right, height - MARGINS.bottom];
  const max = lines.flat().reduce<number>((max, value) => Math.max(max, 1.1 * (value ?? 0)), 1);
  const levels = ticks(0, max, (bottom - top) / MIN_TICK_SPACING.y);
  const left = Math.max(MARGINS.left, ...levels.map((level) => context.measureText(`${level}${unit}`).width + 2 * LABEL_GAP));
  const start = seconds[0] ?? 0;
  const end = Math.max(seconds.at(-1) ?? 0, start + 1);
  const xOf = (second: number): number => left + ((second - start) / (end - start)) * (right - left);
  const yOf = (value: number): number => bottom - (value / max) * (bottom - top);

  for (const level of levels) {
    const y = Math.floor(yOf(level)) + 0.5;
    strokeLine(context, [[left, y], [right, y]]);
    context.fillText(`${level}${unit}`, left - LABEL_GAP, y);
  }
  context.textAlign = 'center';
  for (const second of ticks(start, end, (right - left) / MIN_TICK_SPACING.x)) {
    const x = Math.floor(xOf(second)) + 0.5;
    strokeLine(context, [[x, top], [x, bottom]]);
    context.fillText(`${second} s`, x, bottom + MARGINS.bottom / 2);
  }
  Object.assign(context, { lineWidth: 1.75, lineCap: 'round', lineJoin: 'round' });
  for (const [index, values] of lines.entries()) {
    context.strokeStyle = colourNamed(colours[index]!);
    strokeLine(context, values.map((value, sample) => (value === null ? null : [xOf(seconds[sample]!), yOf(value)])));
  }
};
