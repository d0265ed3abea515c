// One level of the key tree. It seeks past large folders, so its cost does not depend on the number of keys.
import type { Name, OrderedKeys } from './keyspace.js';

export interface Entry {
  /** A key, or a folder's prefix including its colon. */
  name: Name;
  /** The keys in a folder, counted to just above `MAX_COUNTED`. Undefined for a key. */
  keys?: number;
}

interface Listing {
  entries: Entry[];
  /** The start of the next page. */
  next?: Name;
}

export const MAX_COUNTED = 500;
const PAGE_ENTRIES = 100;
const MAX_REQUESTS = 30;

/** The first name after all that have a prefix; empty if there is none. */
const prefixEnd = (prefix: Name): Name => {
  let last = prefix.length - 1;
  while (prefix[last] === '\xff') last -= 1;
  return last < 0 ? '' : prefix.slice(0, last) + String.fromCharCode(prefix.charCodeAt(last) + 1);
};

const group = (names: readonly Name[], prefix: Name): Entry[] => {
  const entries: Entry[] = [];
  for (const name of names) {
    const folder = name.slice(0, name.indexOf(':', prefix.length) + 1);
    const last = entries.at(-1);
    if (folder === '') entries.push({ name });
    else if (last?.keys && last.name === folder) last.keys += 1;
    else entries.push({ name: folder, keys: 1 });
  }
  return entries;
};

/** A page of the keys that have a prefix, from `start` on. In a tree, those with a further colon are grouped into folders. */
export const listPage = async (source: OrderedKeys, prefix: Name, start: Name, isTree: boolean): Promise<Listing> => {
  const entries: Entry[] = [];
  for (let request = 0; request < MAX_REQUESTS; request++) {
    const names = await source.range(start, prefixEnd(prefix), MAX_COUNTED + 1);
    const batch = isTree ? group(names, prefix) : names.map((name) => ({ name }));
    entries.push(...batch);
    if (entries.length > PAGE_ENTRIES) return { entries: entries.slice(0, PAGE_ENTRIES), next: entries[PAGE_ENTRIES]!.name };
    if (names.length <= MAX_COUNTED) return { entries };
    // Skip a folder that fills the batch. Otherwise the last entry may be incomplete: read it again.
    start = batch.length === 1 ? prefixEnd(batch[0]!.name) : entries.pop()!.name;
  }
  return { entries, next: start };
};

/** Lists the results of a search. */
export const orderedKeys = (names: Iterable<Name>): OrderedKeys => {
  const sorted = [...names].sort();
  return { range: (start, end, limit) => Promise.resolve(sorted.filter((name) => name >= start && (end === '' || name < end)).slice(0, limit)) };
};
