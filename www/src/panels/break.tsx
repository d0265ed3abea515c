// Everything that can go wrong, and what the checker says to it.
import { Charts } from '../breaking/charts.js';
import { Members } from '../breaking/members.js';
import { QuorumSliders } from '../breaking/quorum.js';
import { VerdictCard } from '../breaking/verdict.js';
import { Weather } from '../breaking/weather.js';
import { Icon } from '../parts/icon.js';
import { SCENARIOS, type Scenario } from '../scenarios/scenarios.js';
import type { Model } from '../state/model.js';
import { playScenario } from '../state/start.js';

const Scenarios = ({ model }: { model: Model }) => {
  const playing = model.scenario.value;
  const button = (scenario: Scenario) => (
    <li key={scenario.title}>
      <button type="button" aria-pressed={playing === scenario.script} onClick={() => { void playScenario(model, scenario.script); }}>
        <Icon name="play" />
        <b>{scenario.title}</b>
        <span class="small soft">{scenario.says}</span>
      </button>
    </li>
  );
  return (
    <section>
      <h3>Scenarios</h3>
      <ul class="scenarios">{SCENARIOS.map(button)}</ul>
    </section>
  );
};

export const Break = ({ model }: { model: Model }) => (
  <>
    <h2>Break it</h2>
    <VerdictCard model={model} />
    <Charts model={model} />
    <Scenarios model={model} />
    <QuorumSliders model={model} />
    <Weather model={model} />
    <Members model={model} />
  </>
);
