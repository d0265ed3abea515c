// What the checker says: it has the history of every client, and looks for anything that should not be.
import { Icon } from '../parts/icon.js';
import { count, counted } from '../parts/units.js';
import type { Model } from '../state/model.js';

export const VerdictCard = ({ model }: { model: Model }) => {
  const verdict = model.verdict.value;
  // From the current frame, like the chart. The verdict can be a second old.
  const { refused, unknown } = model.counts.value;
  if (!verdict || (verdict.green && verdict.acknowledged + refused + unknown === 0)) return <p class="verdict soft">No writes to check yet.</p>;
  const { green, lost, stale, acknowledged, lostWrites, staleReads, violations, paid, leftOut, linearizable } = verdict;
  const wrong = [lost > 0 && `${counted(lost, 'acknowledged write')} lost`, stale > 0 && counted(stale, 'stale read')];
  const found = [...lostWrites, ...staleReads].map(({ text }) => text);
  const details = found.length > 0 ? found : violations;
  const passed = linearizable
    ? 'No stale reads. The history is linearizable: clients saw what a single server could have shown them.'
    : 'No stale reads. The linearizability check was inconclusive.';
  const failed = verdict.promises
    ? 'This breaks the guarantee and is a bug. Please report it with the link from Share.'
    : paid ? `Not covered by the guarantee: ${paid}.` : 'The N, W and R used in this run allow this.';
  return (
    <section class={`verdict ${green ? 'good' : 'bad'}`} aria-label="Consistency check" data-green={green}>
      <h2>
        <Icon name={green ? 'check' : 'cross'} />
        {green ? `${counted(acknowledged, 'write')} acknowledged, none lost` : wrong.filter(Boolean).join(', ') || 'Consistency check failed'}
      </h2>
      <p class="small">
        {green ? passed : failed}
        {leftOut > 0 && ' Only keys written with plain SET, MSET and DEL are checked.'}
        {refused + unknown > 0 && ` Rejected requests: ${count(refused)}. Writes with an unknown outcome: ${count(unknown)}.`}
      </p>
      {details.length > 0 && (
        <details class="small">
          <summary>Details</summary>
          <ul>{details.slice(0, 5).map((text) => <li key={text}>{text}</li>)}</ul>
        </details>
      )}
    </section>
  );
};
