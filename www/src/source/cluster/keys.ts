// Keys in their order, whichever nodes master them.
import { readSummary, type Summary } from '../contents.js';
import type { Link } from './link.js';
import { listIn } from './resp.js';

export interface Key extends Summary {
  name: Uint8Array;
  /** -1 for ever. */
  ttlMs: number;
}

const compare = (one: Uint8Array, other: Uint8Array): number => {
  const most = Math.min(one.length, other.length);
  for (let at = 0; at < most; at++) if (one[at] !== other[at]) return one[at]! - other[at]!;
  return one.length - other.length;
};

/** The first name behind all that begin with a prefix; empty if there is none. */
const behind = (prefix: Uint8Array): Uint8Array => {
  const last = prefix.findLastIndex((byte) => byte < 255);
  const end = prefix.slice(0, last + 1);
  if (last >= 0) end[last]! += 1;
  return end;
};

/** The first name behind one. */
const next = (name: Uint8Array): Uint8Array => {
  const after = new Uint8Array(name.length + 1);
  after.set(name);
  return after;
};

/** Keys that begin with `prefix`, from behind `after` on. Each node tells of those that it masters. */
export const listKeys = async (nodes: readonly Link[], prefix: Uint8Array, after: Uint8Array | undefined, most: number): Promise<Key[]> => {
  const start = after ? next(after) : prefix;
  const lists = await Promise.all(nodes.map((node) => node.ask('SCANRANGE', start, behind(prefix), 'LIMIT', String(most))));
  const found = lists.flatMap((list, place) =>
    listIn(list).filter((name) => name instanceof Uint8Array).map((name) => ({ name, node: nodes[place]! })));
  found.sort((one, other) => compare(one.name, other.name));
  // A range that has just passed from one node to another is told of by both.
  const once = found.filter(({ name }, place) => place === 0 || compare(name, found[place - 1]!.name) !== 0);
  return Promise.all(once.slice(0, most).map(async ({ name, node }) => {
    const [summary, ttlMs] = await Promise.all([readSummary((command) => node.ask(command, name)), node.ask('PTTL', name)]);
    return { ...summary, name, ttlMs: Number(ttlMs) };
  }));
};
