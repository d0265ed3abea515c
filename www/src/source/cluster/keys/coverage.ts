// In cluster mode a node lists only the ranges that it leads at that moment, and does not say which those were.
// A listing is therefore complete only if every range had the same leader, in the same term, before and after it.
// The status polls cannot tell: they are up to a second old, and miss a range that changes its leader twice.
import { ARCS } from '../../frame.js';
import type { Link } from '../link.js';
import { textIn } from '../resp.js';
import type { Copy } from '../status.js';

export interface Coverage {
  /** The nodes that replied. */
  links: Link[];
  /** By range; undefined unless these nodes lead every range. */
  leaders: Copy[] | undefined;
}

const MAX_APPLY_CHECKS = 5;
const APPLY_PAUSE_MS = 25;

export const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

export const readCoverage = async (links: readonly Link[]): Promise<Coverage> => {
  const replies = await Promise.all(links.map((link) => link.ask('RING', 'RANGES').catch(() => undefined)));
  const newest = new Map<number, Copy>();
  for (const replica of replies.flatMap((reply) => (reply ? JSON.parse(textIn(reply)) as Copy[] : []))) {
    const term = newest.get(replica.range)?.term ?? -1;
    // A leader may not have noticed yet that it was deposed.
    if (replica.term > term || (replica.term === term && replica.role === 'master')) newest.set(replica.range, replica);
  }
  const leaders = [...newest.values()].filter(({ range, role }) => range < ARCS && role === 'master').sort((one, other) => one.range - other.range);
  return { links: links.filter((_, index) => replies[index]), leaders: leaders.length === ARCS ? leaders : undefined };
};

/** A term has only one leader. */
export const isUnchanged = (before: Coverage, after: Coverage): boolean =>
  before.leaders?.every(({ term }, range) => term === after.leaders?.[range]?.term) ?? false;

/** Waits briefly for the leaders to apply their logs: until then, a new one lacks keys that its predecessor acknowledged. */
export const isApplied = async (coverage: Coverage): Promise<boolean> => {
  let current = coverage;
  for (let check = 0; check < MAX_APPLY_CHECKS && isUnchanged(coverage, current); check++) {
    if (current.leaders!.every(({ applied }, range) => applied >= coverage.leaders![range]!.last)) return true;
    await sleep(check * APPLY_PAUSE_MS);
    current = await readCoverage(coverage.links);
  }
  return false;
};
