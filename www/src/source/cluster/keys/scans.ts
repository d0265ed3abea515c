// Operations on all keys that match a filter. They report their progress, can be aborted, and use bounded memory.
import { fromBinary } from '../../../asking/words.js';
import type { Filter, Name } from './keyspace.js';
import type { Shards } from './shards.js';

type Scan<T> = (shards: Shards, filter: Filter, signal: AbortSignal, report: (progress: T) => void) => Promise<T>;

const MAX_MATCHES = 50_000;
const MAX_MATCH_BYTES = 32 * 2 ** 20;
const LARGEST_KEYS = 100;
const SAMPLE_KEYS = 5;
const REPORT_MS = 300;

export const search: Scan<{ names: Name[]; hasMore?: boolean }> = async (shards, filter, signal, report) => {
  const found = new Set<Name>();
  let [bytes, reported, reportedAt] = [0, 0, performance.now()];
  for await (const { names } of shards.scan(filter, signal)) {
    for (const name of names) {
      bytes += name.length;
      if (found.size === MAX_MATCHES || bytes > MAX_MATCH_BYTES) return { names: [...found], hasMore: true };
      found.add(name);
    }
    if (found.size === reported || performance.now() - reportedAt < REPORT_MS) continue;
    [reported, reportedAt] = [found.size, performance.now()];
    report({ names: [...found] });
  }
  return { names: [...found] };
};

interface Sizes {
  largest: [name: Name, bytes: number][];
  keys: number;
  bytes: number;
}

export const measure: Scan<Sizes> = async (shards, filter, signal, report) => {
  const total: Sizes = { largest: [], keys: 0, bytes: 0 };
  for await (const { names, link } of shards.scan(filter, signal)) {
    const sizes = await Promise.all(names.map((name) => link.ask('MEMORY', 'USAGE', fromBinary(name))));
    const candidates = new Map(total.largest);
    for (const [index, size] of sizes.entries()) {
      if (size === null) continue;
      candidates.set(names[index]!, Number(size));
      total.keys += 1;
      total.bytes += Number(size);
    }
    total.largest = [...candidates].sort(([, one], [, other]) => other - one).slice(0, LARGEST_KEYS);
    report({ ...total });
  }
  return total;
};

export const countMatches: Scan<{ keys: number; sample: Name[] }> = async (shards, filter, signal, report) => {
  let found = { keys: 0, sample: [] as Name[] };
  for await (const { names } of shards.scan(filter, signal)) {
    found = { keys: found.keys + names.length, sample: [...found.sample, ...names].slice(0, SAMPLE_KEYS) };
    report(found);
  }
  return found;
};

/** Reports the number of keys that each batch deleted. */
export const deleteMatches = async (shards: Shards, filter: Filter, signal: AbortSignal, report: (deleted: number) => void): Promise<void> => {
  for await (const { names, link } of shards.scan(filter, signal)) {
    if (names.length > 0) report(Number(await link.ask('UNLINK', ...names.map(fromBinary))));
  }
};

/** What a scan reports. */
export type Progress<T> = T extends Scan<infer P> ? P : never;
