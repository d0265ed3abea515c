// A survey as the picture of the ring that the demo draws: the same numbers, in the same places (web/src/ring/mod.rs).
import { ARC, ARCS, Frame, HEAD, NODE, STATES, type NodeState } from '../frame.js';
import type { Seen, Survey } from './survey.js';

const stateOf = ({ isDown, member }: Seen): NodeState => {
  if (isDown) return 'down';
  return member.state === 'active' ? 'running' : member.state === 'joining' ? 'starting' : 'draining';
};

export const pictureOf = ({ atMs, status, nodes, masters }: Survey): Frame => {
  const numbers = new Float64Array(HEAD + nodes.length * NODE + ARCS * ARC);
  const { n, w, r } = status.quorum ?? { n: 1, w: 1, r: 1 };
  numbers.set([0, atMs, nodes.length, ARCS]);
  numbers.set([n, w, r], 11);
  numbers[15] = masters.filter((master) => master === 0).length;
  const arcsAt = HEAD + nodes.length * NODE;
  // In standalone mode the one range is drawn as the whole ring.
  const rangeOf = (arc: number): number => Math.floor((arc * masters.length) / ARCS);
  const holders = masters.map(() => 0);
  nodes.forEach((node, place) => {
    const { number, heard, member } = node;
    const copies = (heard?.copies ?? []).filter(({ range, role }) => range < masters.length && role !== 'void');
    const leads = masters.filter((master) => master === number).length;
    numbers.set([number, STATES.indexOf(stateOf(node)), leads, heard ? copies.length : member.copies], HEAD + place * NODE);
    for (const { range } of copies) holders[range]! += 2 ** (number - 1);
  });
  for (let arc = 0; arc < ARCS; arc++) {
    numbers[arcsAt + arc * ARC] = masters[rangeOf(arc)]!;
    numbers[arcsAt + arc * ARC + 2] = holders[rangeOf(arc)]!;
  }
  return new Frame(numbers);
};
