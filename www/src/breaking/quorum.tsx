// N, W and R as sliders, and what they mean before they are set.
import { useEffect, useState } from 'preact/hooks';
import { quorumText } from '../parts/units.js';
import type { Model } from '../state/model.js';
import { promiseOf } from './promise.js';

const SAYS: readonly [string, string][] = [['N', 'replication factor'], ['W', 'write quorum'], ['R', 'read quorum']];
const N_MOST = 5;

export const QuorumSliders = ({ model }: { model: Model }) => {
  const set = model.quorum.value;
  const [wish, setWish] = useState(set);
  const key = set.join();
  useEffect(() => { setWish(set); }, [key]);
  const most = Math.min(N_MOST, model.alive.value.length);
  const [n, w, r] = wish;
  const change = (place: number, value: number): void => {
    const next: [number, number, number] = [n, w, r];
    next[place] = value;
    setWish([next[0], Math.min(next[1], next[0]), Math.min(next[2], next[0])]);
  };
  const { isKept, promise, price } = promiseOf(n, w, r);
  const isNew = wish.join() !== key;
  return (
    <section class="quorum">
      <h2>Replication and quorums</h2>
      <p class="small soft">Each range has N replicas. W of them must store a write before it is acknowledged. If W + R &gt; N, every read sees the latest write.</p>
      {SAYS.map(([name, says], place) => (
        <label key={name}>
          <b>{name}</b>
          <input type="range" min={1} max={place === 0 ? most : n} value={wish[place]} aria-label={`${name}: ${says}`} onInput={(event) => { change(place, event.currentTarget.valueAsNumber); }} />
          <output>{wish[place]}</output>
          <span class="small soft">{says}</span>
        </label>
      ))}
      <dl class="promise small">
        <div><dt>Guarantee</dt><dd class={isKept ? 'good' : 'bad'}>{promise}</dd></div>
        <div><dt>Cost</dt><dd>{price}</dd></div>
      </dl>
      <button type="button" class="button" disabled={!isNew} onClick={() => { void model.act(`quorum ${wish.join(' ')}`); }}>
        {isNew ? 'Apply' : 'Current:'} {quorumText(n, w, r)}
      </button>
    </section>
  );
};
