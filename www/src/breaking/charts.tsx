// The pulse of the ring as two plots.
import { Plot } from '../parts/plot.js';
import type { Model } from '../state/model.js';

export const Charts = ({ model }: { model: Model }) => (
  <section class="charts">
    <figure>
      <figcaption class="small">requests/s: <b style={{ '--colour': 'var(--good)' }}>succeeded</b> and <b style={{ '--colour': 'var(--bad)' }}>failed</b></figcaption>
      <Plot unit="" colours={['good', 'bad']} columns={() => {
        const { seconds, donePerS, refusedPerS } = model.pulse.series();
        return [seconds, donePerS, refusedPerS];
      }} />
    </figure>
    <figure>
      <figcaption class="small">latency: <b style={{ '--colour': 'var(--node-1)' }}>p50</b> and <b style={{ '--colour': 'var(--soft)' }}>p99</b></figcaption>
      <Plot unit=" ms" colours={['node-1', 'soft']} columns={() => {
        const { seconds, median, p99 } = model.pulse.series();
        return [seconds, median, p99];
      }} />
    </figure>
  </section>
);
