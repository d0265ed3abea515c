// Adding and draining nodes: how much of the ring moves, beside what the plain way would have moved.
import { useEffect, useRef, useState } from 'preact/hooks';
import { ARCS, type Frame } from '../source/frame.js';
import type { Model } from '../state/model.js';

interface Moved {
  from: number;
  to: number;
  /** Whether each arc has another leader than before. */
  arcs: boolean[];
}

const leaders = (frame: Frame): number[] => Array.from({ length: ARCS }, (_, arc) => frame.preferred(arc));
const members = (all: readonly number[]): number => new Set(all).size;

/** Compares who should lead what whenever the number of nodes that lead anything has changed. */
const useMoved = (model: Model): Moved | undefined => {
  const [moved, setMoved] = useState<Moved>();
  const before = useRef<number[] | undefined>(undefined);
  useEffect(() => model.source.listen((frame) => {
    const now = leaders(frame);
    const then = before.current;
    // For a moment a node may have no number yet.
    if (now.includes(0) || then?.join() === now.join()) return;
    before.current = now;
    if (!then || members(then) === members(now)) return;
    setMoved({ from: members(then), to: members(now), arcs: now.map((node, arc) => node !== then[arc]) });
  }), [model]);
  return moved;
};

const Strip = ({ name, arcs }: { name: string; arcs: readonly boolean[] }) => {
  const share = Math.round((arcs.filter(Boolean).length / arcs.length) * 100);
  return (
    <div class="strip">
      <p class="small"><b>{share} %</b> <span class="soft">{name}</span></p>
      <svg viewBox={`0 0 ${ARCS} 14`} preserveAspectRatio="none" role="img" aria-label={`${share} % of ranges move`}>
        {arcs.map((hasMoved, arc) => hasMoved && <rect key={arc} x={arc} width="1.05" height="14" />)}
      </svg>
    </div>
  );
};

export const Members = ({ model }: { model: Model }) => {
  const moved = useMoved(model);
  const nodes = model.alive.value;
  const chosen = nodes.find(({ number }) => number === model.chosen.value) ?? nodes.at(-1);
  return (
    <section class="members">
      <h2>Add or remove nodes</h2>
      <div class="do">
        <button type="button" class="button" onClick={() => { void model.act('add'); }}>Add a node</button>
        {chosen && <button type="button" class="button" onClick={() => { void model.act(`drain ${chosen.number}`); }}>Drain node {chosen.number}</button>}
      </div>
      {moved ? (
        <>
          <Strip name={`of ranges change leader in going from ${moved.from} to ${moved.to} nodes`} arcs={moved.arcs} />
          <Strip name="would change with modulo hashing (hash % nodes)" arcs={moved.arcs.map((_, arc) => arc % moved.from !== arc % moved.to)} />
        </>
      ) : <p class="small soft">A new node takes over only its share of the ranges. Draining moves a node’s replicas to the others, then removes it.</p>}
    </section>
  );
};
