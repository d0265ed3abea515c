// What can be done to the chosen node; while none is chosen, what a scenario says, or what the signs in the picture mean.
import { counted } from '../parts/units.js';
import type { NodeNow } from '../source/frame.js';
import type { Model } from '../state/model.js';
import { remarkAt } from '../scenarios/scenarios.js';
import { cutOrHeal, killOrRevive } from '../state/keys.js';
import { colourOf } from './palette.js';

const Sign = ({ children, says }: { children: preact.ComponentChildren; says: string }) => (
  <li>
    <svg viewBox="-10 -10 20 20" aria-hidden="true">{children}</svg>
    {says}
  </li>
);

const Legend = () => (
  <ul class="legend small soft">
    <Sign says="write sent to a follower">
      <circle r="5.5" fill="none" stroke="var(--node-1)" stroke-width="2.6" />
    </Sign>
    <Sign says="write stored">
      <circle r="6.5" fill="var(--node-1)" />
    </Sign>
    <Sign says="waiting for quorum">
      <circle r="7" fill="none" stroke="var(--idle)" stroke-width="3.6" pathLength="3" stroke-dasharray="0.84 0.16" />
      <circle r="7" fill="none" stroke="var(--node-1)" stroke-width="3.6" pathLength="3" stroke-dasharray="0.84 2.16" transform="rotate(-90)" />
    </Sign>
    <Sign says="leader election">
      <path d="M0-8 6 0 0 8-6 0z" fill="var(--vote)" />
    </Sign>
  </ul>
);

const Actions = ({ model, node }: { model: Model; node: NodeNow }) => {
  const { number, state } = node;
  const isDead = state === 'dead';
  const isCut = (model.setting.value?.partition.length ?? 0) > 0;
  const wipe = async (): Promise<void> => {
    const price = await model.source.price(`wipe ${number}`);
    if (price === undefined || confirm(`Wipe the disk of node ${number}?\n\nWarning: ${price}.`)) {
      await model.act(`wipe ${number}`);
    }
  };
  return (
    <div class="node-bar" role="group" aria-label={`Node ${number}`}>
      <p class="small">
        <b style={{ '--colour': colourOf(number) }}>Node {number}</b>{' '}
        <span class="soft">{state === 'running' ? `leads ${counted(node.leads, 'range')}, holds ${counted(node.holds, 'replica')}` : state}</span>
      </p>
      <button type="button" class="button small" aria-keyshortcuts="Alt+K" onClick={() => { killOrRevive(model, number); }}>
        {isDead ? 'Restart' : 'Kill'}
      </button>
      {!isDead && (
        <button type="button" class="button small" onClick={() => { void model.act(`${state === 'paused' ? 'resume' : 'pause'} ${number}`); }}>
          {state === 'paused' ? 'Resume node' : 'Pause node'}
        </button>
      )}
      <button type="button" class="button small" aria-keyshortcuts="Alt+P" onClick={() => { cutOrHeal(model, number); }}>
        {isCut ? 'Heal network' : 'Isolate'}
      </button>
      <button type="button" class="button small" onClick={() => { void wipe(); }}>Wipe disk</button>
      <button type="button" class="button small" onClick={() => { model.view.value = 'inside'; }}>Inspect</button>
    </div>
  );
};

/** What a scenario says at this moment. */
const Caption = ({ model, script }: { model: Model; script: string }) => (
  <p class="caption" role="status">{remarkAt(script, model.nowMs.value)}</p>
);

export const NodeBar = ({ model }: { model: Model }) => {
  const node = model.alive.value.find(({ number }) => number === model.chosen.value);
  const script = model.scenario.value;
  const below = node && model.source.can.break ? <Actions model={model} node={node} /> : script ? <Caption model={model} script={script} /> : <Legend />;
  return <div class="under-ring">{below}</div>;
};
