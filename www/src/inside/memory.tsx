// Layer 1 as a picture: the hash table's slots, a square for so many of them.
import { bytes, count } from '../parts/units.js';
import type { RunningView } from '../source/source.js';

const SQUARES = 160;

export const Memory = ({ view }: { view: RunningView }) => {
  const { slots, used, dirty, arenaBytes, evicted } = view.hashTable;
  const of = (part: number): number => (part === 0 ? 0 : Math.max(1, Math.round((part / Math.max(slots, 1)) * SQUARES)));
  const [full, fresh] = [of(used), of(dirty)];
  return (
    <section class="layer">
      <header>
        <h2>Hash table</h2>
        <p class="small soft">hot keys, in memory</p>
      </header>
      <div class="slots" role="img" aria-label={`${count(used)} of ${count(slots)} slots in use`}>
        {Array.from({ length: SQUARES }, (_, at) => <i key={at} class={at < fresh ? 'fresh' : at < full ? 'full' : ''} />)}
      </div>
      <p class="small soft">
        {count(used)} of {count(slots)} slots, {bytes(arenaBytes)} of records{evicted > 0 ? `, ${count(evicted)} evicted` : ''}
      </p>
    </section>
  );
};
