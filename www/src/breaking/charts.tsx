// Request rates and latency over time. Outcomes have the same names as in the verdict.
import { useComputed } from '@preact/signals';
import { Plot } from '../parts/plot.js';
import { count } from '../parts/units.js';
import type { Model } from '../state/model.js';
import { BIN_MS, type Series } from '../state/pulse.js';

const Line = ({ colour, name }: { colour: string; name: string }) => <b style={{ '--colour': `var(--${colour})` }}>{name}</b>;

const total = (perSecond: readonly number[]): string => count((perSecond.reduce((sum, rate) => sum + rate, 0) * BIN_MS) / 1000);

const describe = ({ donePerS, refusedPerS, unknownPerS }: Series): string =>
  `Requests in the chart: ${total(donePerS)} succeeded, ${total(refusedPerS)} rejected, ${total(unknownPerS)} with an unknown outcome`;

export const Charts = ({ model }: { model: Model }) => {
  const bin = useComputed(() => Math.floor(model.nowMs.value / BIN_MS));
  return (
    <section class="charts">
      <figure>
        <figcaption class="small">
          requests/s: <Line colour="good" name="succeeded" /> <Line colour="bad" name="rejected" /> <Line colour="node-8" name="unknown outcome" />
        </figcaption>
        <div role="img" aria-label={bin.value > 0 ? describe(model.pulse.series()) : 'No requests yet'}>
          <Plot unit="" colours={['good', 'bad', 'node-8']} columns={() => {
            const { seconds, donePerS, refusedPerS, unknownPerS } = model.pulse.series();
            return [seconds, donePerS, refusedPerS, unknownPerS];
          }} />
        </div>
      </figure>
      <figure>
        <figcaption class="small">latency: <Line colour="node-1" name="p50" /> <Line colour="soft" name="p99" /></figcaption>
        <Plot unit=" ms" colours={['node-1', 'soft']} columns={() => {
          const { seconds, median, p99 } = model.pulse.series();
          return [seconds, median, p99];
        }} />
      </figure>
    </section>
  );
};
