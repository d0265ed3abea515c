// A line chart that follows its data, its size and the theme.
import { useEffect, useRef } from 'preact/hooks';
import { onTheme } from '../picture/palette.js';
import { drawChart, type Columns } from './line-chart.js';

const REDRAW_MS = 500;

interface Props {
  unit: string;
  /** The name of each line's colour. */
  colours: readonly string[];
  /** Called for every redraw. */
  columns(): Columns;
}

export const Plot = (props: Props) => {
  const canvas = useRef<HTMLCanvasElement>(null);
  const latest = useRef(props);
  latest.current = props;
  useEffect(() => {
    const element = canvas.current!;
    const draw = (): void => { drawChart(element, latest.current.columns(), latest.current.colours, latest.current.unit); };
    const timer = setInterval(draw, REDRAW_MS);
    const unsubscribe = onTheme(draw);
    const sizes = new ResizeObserver(draw);
    sizes.observe(element);
    return () => {
      clearInterval(timer);
      unsubscribe();
      sizes.disconnect();
    };
  }, []);
  return <div class="plot"><canvas ref={canvas} /></div>;
};
