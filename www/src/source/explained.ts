// What EXPLAIN FIELDS answers for each key of a command: docs/reference/commands.md describes it.
import { listIn, pairsIn, textIn } from './cluster/resp.js';
import type { Reply } from './source.js';

/** One thing that was asked of the store, and after how many nanoseconds the answer was there. */
export type Step = { afterNs: number } & (
  | { layer: 'hash-table'; found: boolean; answer: string }
  | { layer: 'memtable'; found: boolean; memtable: number }
  | { layer: 'table'; table: number; level: number }
  /** Not found means that the table need not be read. */
  | { layer: 'filter'; found: boolean; table: number }
  | { layer: 'block'; table: number; kind: 'data' | 'index' | 'filter'; bytes: number; source: 'open-table' | 'cache' | 'disk' }
);

export interface Collection {
  type: string;
  elements: number;
  /** Its record is a header, and its elements are in nodes. */
  isLarge: boolean;
}

export interface Explained {
  key: string;
  slot: number;
  /** Of 2^32. */
  position: number;
  range: number;
  leader: string | null;
  /** What the node that was asked knows of the range; nothing if it has no replica. */
  replica: { term: number; nodes: { id: string; role: 'leader' | 'follower' | 'learner' }[]; n: number; w: number; r: number } | null;
  /** A read waits until this entry of the range's log is applied. */
  index: number | null;
  behindMs: number | null;
  steps: Step[];
  /** What the node's store has; nothing if another one is asked. */
  value: { found: boolean; bytes: number; ns: number; collection: Collection | null } | null;
}

/** Names and values: pairs as a ring in a page gives them, in turn as they come over the wire. */
const fieldsOf = (reply: Reply | undefined): Map<string, Reply> => {
  const list = listIn(reply);
  return Array.isArray(list[0]) ? pairsIn(list.flatMap((pair) => listIn(pair))) : pairsIn(reply);
};

const stepOf = (reply: Reply): Step => {
  const fields = fieldsOf(reply);
  const number = (name: string): number => Number(fields.get(name));
  const text = <T extends string>(name: string): T => textIn(fields.get(name)) as T;
  const afterNs = number('after-ns');
  const found = number('found') === 1;
  const layer = text<Step['layer']>('layer');
  switch (layer) {
    case 'hash-table': return { afterNs, layer, found, answer: text('answer') };
    case 'memtable': return { afterNs, layer, found, memtable: number('memtable') };
    case 'table': return { afterNs, layer, table: number('table'), level: number('level') };
    case 'filter': return { afterNs, layer, found, table: number('table') };
    case 'block': return { afterNs, layer, table: number('table'), kind: text('kind'), bytes: number('bytes'), source: text('source') };
  }
};

const keyOf = (reply: Reply): Explained => {
  const fields = fieldsOf(reply);
  const known = (name: string): boolean => (fields.get(name) ?? null) !== null;
  const number = (name: string): number => Number(fields.get(name));
  const numberIfKnown = (name: string): number | null => (known(name) ? number(name) : null);
  const nodes = listIn(fields.get('nodes')).map(fieldsOf).map((node) => ({
    id: textIn(node.get('id')),
    role: textIn(node.get('role')) as 'leader' | 'follower' | 'learner',
  }));
  const collection = known('elements')
    ? { type: textIn(fields.get('type')), elements: number('elements'), isLarge: textIn(fields.get('layout')) === 'large' }
    : null;
  return {
    key: textIn(fields.get('key')),
    slot: number('slot'),
    position: number('position'),
    range: number('range'),
    leader: known('leader') ? textIn(fields.get('leader')) : null,
    replica: known('term') ? { term: number('term'), nodes, n: number('n'), w: number('w'), r: number('r') } : null,
    index: numberIfKnown('index'),
    behindMs: numberIfKnown('behind-ms'),
    steps: listIn(fields.get('steps')).map(stepOf),
    value: known('found') ? { found: number('found') === 1, bytes: number('bytes'), ns: number('ns'), collection } : null,
  };
};

/** The keys of the command that was explained, in its order. */
export const explainedIn = (reply: Reply | undefined): Explained[] => listIn(reply).map(keyOf);

const SOURCES = { 'open-table': 'held in memory', cache: 'from the block cache', disk: 'from disk' };
const ANSWERS: Record<string, string> = {
  hit: 'hit', miss: 'miss', deleted: 'key is deleted', apart: 'hit, value stored separately', older: 'newer version only',
};

export const textOfStep = (step: Step): string => {
  switch (step.layer) {
    case 'hash-table': return `hash table: ${ANSWERS[step.answer] ?? step.answer}`;
    case 'memtable': return `memtable ${step.memtable}: ${step.found ? 'hit' : 'miss'}`;
    case 'table': return `SSTable ${step.table}, level ${step.level}: key in range`;
    case 'filter': return step.found ? 'Bloom filter: possible match' : 'Bloom filter: no match, SSTable skipped';
    case 'block': return `${step.kind} block, ${step.bytes} bytes, ${SOURCES[step.source]}`;
  }
};

export const textOfValue = ({ found, bytes, ns, collection }: NonNullable<Explained['value']>): string => {
  // Within one moment of virtual time no time passes.
  const took = ns > 0 ? `, in ${(ns / 1000).toFixed(ns < 10_000 ? 1 : 0)} µs` : '';
  if (collection) {
    const layout = collection.isLarge ? 'stored as a tree with a header of' : 'packed into';
    return `found a ${collection.type} of length ${collection.elements}, ${layout} ${bytes} bytes${took}`;
  }
  return found ? `found, ${bytes} bytes${took}` : `not found${took}`;
};
