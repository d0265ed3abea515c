// All nodes at one moment, and what follows from what each says of itself.
import { ARCS } from '../frame.js';
import type { Copy, Member, Progress, Status } from './status.js';

/** What a node says of itself. */
export interface Heard {
  status: Status;
  copies: readonly Copy[];
  /** INFO's lines. */
  info: ReadonlyMap<string, string>;
  /** From this page to the node and back. */
  pingMs: number;
}

export interface Seen {
  /** What it is called in the page. */
  number: number;
  member: Member;
  /** Nothing, if it has not answered. */
  heard: Heard | undefined;
  /** Why not. */
  why: string;
  /** It does not answer, and the others do not hear it either. */
  isDown: boolean;
}

export interface Survey {
  atMs: number;
  /** What the node says that the page came from. */
  status: Status;
  nodes: readonly Seen[];
  /** The leader of each data range, by number; 0 for nobody. */
  masters: readonly number[];
  progress: Progress;
}

export const isStandalone = (survey: Survey | undefined): boolean => survey?.status.mode === 'standalone';

/** The number of keys that a node stores, for each database that has any. */
export const databasesOf = ({ heard }: Seen): Map<number, number> =>
  new Map([...heard?.info ?? []].filter(([name]) => /^db\d+$/.test(name)).map(([name, value]) => [Number(name.slice(2)), Number(/keys=(\d+)/.exec(value)?.[1] ?? 0)]));

export const surveyOf = (atMs: number, status: Status, nodes: readonly Seen[]): Survey => ({
  atMs, status, nodes, masters: mastersOf(nodes, status.mode === 'standalone' ? 1 : ARCS), progress: progressOf(nodes),
});

/** Who says that it is the master is, and of several the one of the newest term. Of nodes that cannot be asked, others tell. */
const mastersOf = (nodes: readonly Seen[], ranges: number): number[] => {
  const masters = new Array<number>(ranges).fill(0);
  const terms = new Array<number>(ranges).fill(-1);
  const others = new Map(nodes.filter(({ heard, isDown }) => !heard && !isDown).map(({ member, number }) => [member.id, number]));
  for (const { number, heard } of nodes) {
    for (const { range, role, master, term } of heard?.copies ?? []) {
      const by = role === 'master' ? number : others.get(master ?? '');
      if (range >= ranges || by === undefined || term <= terms[range]!) continue;
      masters[range] = by;
      terms[range] = term;
    }
  }
  return masters;
};

const progressOf = (nodes: readonly Seen[]): Progress => {
  const sum = (name: keyof Progress): number => nodes.reduce((total, { heard }) => total + (heard?.status.progress[name] ?? 0), 0);
  return { mastered: sum('mastered'), in_place: sum('in_place'), moving: sum('moving'), sent_bytes: sum('sent_bytes') };
};

/** A copy that is being made. */
export interface Move {
  range: number;
  from: number;
  to: number;
  /** How much of the range's log the copy has, from 0 to 1. */
  share: number;
}

/** In standalone mode, a learner that is this close to the leader is there to stay. */
const CAUGHT_UP = 0.99;

export const movesOf = (survey: Survey): Move[] => learnersOf(survey).filter(({ share }) => !isStandalone(survey) || share < CAUGHT_UP);

const learnersOf = ({ nodes }: Survey): Move[] => {
  const byId = new Map(nodes.map((node) => [node.member.id, node]));
  return nodes.flatMap(({ number: from, heard }) =>
    (heard?.copies ?? []).filter(({ role }) => role === 'master').flatMap(({ range, last, learners }) =>
      learners.flatMap((id) => {
        const to = byId.get(id);
        const copy = to?.heard?.copies.find((copy) => copy.range === range);
        return to ? [{ range, from, to: to.number, share: last === 0 ? 1 : Math.min(1, (copy?.applied ?? 0) / last) }] : [];
      })));
};

/** Reads and writes of each arc since the nodes have started, by node. */
export const countsOf = ({ nodes }: Survey): Map<string, number> =>
  new Map(nodes.flatMap(({ number, heard }) =>
    (heard?.copies ?? []).filter(({ range }) => range < ARCS).map(({ range, reads, writes }) => [`${number} ${range}`, reads + writes] as const)));

/** How many requests a second each arc had between two surveys. A node that has started again counts from 0. */
export const heatBetween = (before: Survey, after: Survey): number[] => {
  const heat = new Array<number>(after.masters.length).fill(0);
  const [then, seconds] = [countsOf(before), (after.atMs - before.atMs) / 1000];
  for (const [key, count] of countsOf(after)) {
    const known = then.get(key);
    if (known === undefined) continue;
    heat[Number(key.split(' ')[1])]! += (count >= known ? count - known : count) / seconds;
  }
  return heat;
};
