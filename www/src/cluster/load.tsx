// How much the nodes have to do, how fast they answer, and which ranges are asked for most.
import { Plot } from '../parts/plot.js';
import { count } from '../parts/units.js';
import { colourNumber, colourOf } from '../picture/palette.js';
import { isStandalone } from '../source/cluster/survey.js';
import type { Console } from './model.js';

const HOTTEST = 5;

const Heat = ({ model }: { model: Console }) => {
  const heat = model.heat.value;
  const most = Math.max(1, ...heat);
  const leaderOf = (arc: number): string => {
    const leader = model.survey.value?.masters[arc];
    return leader ? `led by node ${leader}` : 'no leader';
  };
  const hottest = heat.map((rate, arc) => ({ rate, arc })).filter(({ rate }) => rate > 0).sort((one, other) => other.rate - one.rate).slice(0, HOTTEST);
  return (
    <section class="heat">
      <h2>Requests by range</h2>
      <div class="slots" aria-hidden="true">
        {heat.map((rate, arc) => <i key={arc} style={{ '--heat': `${Math.sqrt(rate / most) * 100}%` }} title={`range ${arc}: ${rate.toFixed(1)} requests/s`} />)}
      </div>
      <ul class="small">
        {hottest.length === 0 && <li class="soft">No requests at the moment.</li>}
        {hottest.map(({ rate, arc }) => (
          <li key={arc}>
            <b>range {arc}</b>{' '}
            <span class="soft">{rate < 10 ? rate.toFixed(1) : count(rate)} requests/s, {leaderOf(arc)}</span>
          </li>
        ))}
      </ul>
    </section>
  );
};

export const Load = ({ model }: { model: Console }) => {
  const nodes = model.alive.value.map(({ number }) => number);
  const colours = nodes.map((node) => `node-${colourNumber(node)}`);
  const names = nodes.map((node) => <b key={node} style={{ '--colour': colourOf(node) }}>node {node}</b>);
  return (
    <>
      <h1>Load</h1>
      <section class="charts">
        <figure>
          <figcaption class="small toolbar spread"><h2>Commands/s, including the console’s</h2><span>{names}</span></figcaption>
          <Plot unit="" colours={colours} columns={() => model.history.rates(nodes)} />
        </figure>
        <figure>
          <figcaption class="small toolbar spread"><h2>PING latency from this browser</h2><span>{names}</span></figcaption>
          <Plot unit=" ms" colours={colours} columns={() => model.history.pings(nodes)} />
        </figure>
      </section>
      {!isStandalone(model.survey.value) && <Heat model={model} />}
    </>
  );
};
