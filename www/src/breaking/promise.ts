// What a choice of N, W and R promises, and what it costs. The rules are those of docs/internals/ring.md.
import { counted } from '../parts/units.js';

export interface Promised {
  /** Nothing that was acknowledged is lost with any one node, and no read is old. */
  isKept: boolean;
  promise: string;
  price: string;
}

/** Copies that have to take part in an election. */
export const electors = (n: number, w: number, r: number): number => {
  const majority = Math.floor(n / 2) + 1;
  return w + r > n ? Math.max(n - w + 1, majority) : majority;
};

const priceOf = (n: number, w: number, e: number): string => {
  if (n === 1) return 'No redundancy: a node’s ranges are unavailable while it is down, and lost with its disk.';
  return [
    w === 1 ? 'Writes do not wait for a follower, so the latest ones are lost with the leader’s disk.' : `Each write waits for ${counted(w - 1, 'follower')}.`,
    w === n && 'Writes fail while any replica is down.',
    e === n && 'No failover: an election needs every replica.',
  ].filter(Boolean).join(' ');
};

export const promiseOf = (n: number, w: number, r: number): Promised => {
  const e = electors(n, w, r);
  const price = priceOf(n, w, e);
  if (w + r <= n) {
    const loss = w + e > n ? '' : ', and a failover can lose acknowledged writes';
    return { isKept: false, promise: `Not linearizable: reads can be stale${loss}.`, price };
  }
  const durability = w === 1 ? 'as long as no disk fails' : `even if ${w === 2 ? 'one disk fails' : `${w - 1} disks fail`}`;
  return { isKept: true, promise: `Linearizable: reads are never stale. No acknowledged write is lost ${durability}.`, price };
};
