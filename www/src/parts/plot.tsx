// Lines over time. uPlot is loaded when the first plot is seen.
import { useEffect, useRef } from 'preact/hooks';
import type uPlot from 'uplot';
import { colourNamed, onTheme, readPalette } from '../picture/palette.js';

const HEIGHT = 116;
const LOOK_MS = 500;

interface Props {
  unit: string;
  /** The name of each line's colour. */
  colours: readonly string[];
  /** Seconds, and for each line its values; asked for twice a second. */
  columns(): uPlot.AlignedData;
}

/** Between a label and the plot, and between a label and the edge. */
const LABEL_GAP = 5;
/** Room for half of the last label on the time axis. */
const RIGHT_PADDING = 26;
const MIN_AXIS_WIDTH = 48;

/** The width that the longest label of the value axis needs. */
const axisWidth = (font: string): ((plot: uPlot, labels: string[] | null) => number) => {
  const ruler = document.createElement('canvas').getContext('2d')!;
  ruler.font = font;
  return (_, labels) => Math.max(MIN_AXIS_WIDTH, ...(labels ?? []).map((label) => Math.ceil(ruler.measureText(label).width) + 2 * LABEL_GAP));
};

const make = (Plot: typeof uPlot, into: HTMLElement, { unit, colours, columns }: Props): uPlot => {
  const { soft, line, font } = readPalette();
  const axis = { stroke: soft, gap: LABEL_GAP, font: `11px ${font}`, grid: { stroke: line, width: 1 }, ticks: { show: false } };
  return new Plot({
    width: into.clientWidth,
    height: HEIGHT,
    // The bottom has some too: without data there is no time axis below the label for 0.
    padding: [10, RIGHT_PADDING, 6, 0],
    legend: { show: false },
    cursor: { show: false },
    scales: { x: { time: false }, y: { range: (_, __, max) => [0, Math.max(max * 1.1, 1)] } },
    axes: [
      { ...axis, size: 22, values: (_, seconds) => seconds.map((at) => `${at} s`) },
      { ...axis, size: axisWidth(axis.font), space: 26, values: (_, values) => values.map((value) => `${value}${unit}`) },
    ],
    series: [{}, ...colours.map((name) => ({ stroke: colourNamed(name), width: 1.75, spanGaps: false, points: { show: false } }))],
  }, columns(), into);
};

const show = async (into: HTMLElement, props: Props, isOver: () => boolean): Promise<() => void> => {
  const [{ default: Plot }] = await Promise.all([import('uplot'), import('uplot/dist/uPlot.min.css')]);
  if (isOver()) return () => {};
  let plot = make(Plot, into, props);
  const timer = setInterval(() => { plot.setData(props.columns()); }, LOOK_MS);
  const leave = onTheme(() => {
    plot.destroy();
    plot = make(Plot, into, props);
  });
  const sizes = new ResizeObserver(() => { plot.setSize({ width: into.clientWidth, height: HEIGHT }); });
  sizes.observe(into);
  return () => {
    clearInterval(timer);
    leave();
    sizes.disconnect();
    plot.destroy();
  };
};

export const Plot = (props: Props) => {
  const into = useRef<HTMLDivElement>(null);
  useEffect(() => {
    let isOver = false;
    const shown = show(into.current!, props, () => isOver);
    return () => {
      isOver = true;
      void shown.then((end) => { end(); });
    };
  }, [props.colours.join()]);
  return <div class="plot" ref={into} />;
};
