// Everything that can go wrong, and what the checker says to it.
import { Charts } from '../breaking/charts.js';
import { JobsCard } from '../breaking/jobs.js';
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
  const play = ({ script }: Scenario): void => {
    void playScenario(model, script);
    // The ring and the results are above the list.
    document.querySelector('main')!.scrollTo(0, 0);
    scrollTo(0, 0);
  };
  const button = (scenario: Scenario) => (
    <li key={scenario.title}>
      <button type="button" aria-pressed={playing === scenario.script} disabled={!model.isOpen.value} onClick={() => { play(scenario); }}>
        <Icon name="play" />
        <b>{scenario.title}</b>
        <span class="small soft">{scenario.says}</span>
      </button>
    </li>
  );
  return (
    <section>
      <h2>Scenarios</h2>
      <ul class="scenarios">{SCENARIOS.map(button)}</ul>
    </section>
  );
};

/** The consistency check does not cover lists, so the job queue has an audit of its own. */
const Result = ({ model }: { model: Model }) => {
  const jobs = model.replay.value?.jobs;
  return (
    <>
      {jobs && <JobsCard jobs={jobs} />}
      {(!jobs || model.verdict.value?.green === false) && <VerdictCard model={model} />}
    </>
  );
};

export const Break = ({ model }: { model: Model }) => (
  <>
    <h1>Break it</h1>
    <Result model={model} />
    <Charts model={model} />
    <Scenarios model={model} />
    <QuorumSliders model={model} />
    <Weather model={model} />
    <Members model={model} />
  </>
);
