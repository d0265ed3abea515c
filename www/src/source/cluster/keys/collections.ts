// How each collection type is paged and changed. No change affects the TTL of a key or of a hash field.
import type { Reply } from '../../source.js';
import { isTruncated } from '../parser.js';
import { bytesIn, listIn, textIn } from '../resp.js';
import { fromBinary } from '../../../asking/words.js';
import { optional, type Key, type KeyCommand } from './key.js';
import { parsePattern } from './pattern.js';

export interface Row {
  /** A hash's field, a list's index, a sorted set's score or a stream's entry ID. */
  label?: Uint8Array;
  value: Uint8Array;
  /** A stream entry has fields instead of a value. */
  fields?: Pair[];
  /** Of a hash field; negative without a TTL. */
  ttlMs?: number;
}

export interface Page<T> {
  rows: T[];
  /** The cursor of the next page. */
  next?: string;
}

type Pair = [Uint8Array, Uint8Array];

interface Request {
  cursor: string | undefined;
  search: string;
  isReversed: boolean;
  signal: AbortSignal;
}

export interface Collection {
  noun: string;
  /** The names of the columns. */
  label?: string;
  value: string;
  search: string;
  /** The names of the default order and its reverse. */
  orders?: readonly [string, string];
  /** The inputs for a new element, and the command that adds it. That replies 0 if the element exists. */
  inputs: readonly string[];
  add(inputs: Uint8Array[]): KeyCommand;
  page(key: Key, request: Request): Promise<Page<Row>>;
  /** Reads one value, which was truncated in its page. */
  get?(row: Row): KeyCommand;
  /** Changes the value, or a sorted set's score. */
  edit?(key: Key, row: Row, input: Uint8Array): Promise<void>;
  remove(key: Key, row: Row): Promise<unknown>;
}

export const PAGE_ROWS = 50;
/** The COUNT of a scan while nothing matches. */
const SPARSE_COUNT = 1000;

/** Pairs, whether they come nested or flat. */
const pairs = (reply: Reply | undefined): Pair[] => {
  const flat = listIn(reply).flatMap((item) => item).map(bytesIn);
  return Array.from({ length: flat.length / 2 }, (_, index) => [flat[2 * index]!, flat[2 * index + 1]!]);
};

/** Makes a page of `PAGE_ROWS + 1` requested rows. The extra one begins the next page. */
export const pageOf = <T>(rows: T[], cursorOf: (row: T) => string): Page<T> =>
  ({ rows: rows.slice(0, PAGE_ROWS), next: rows.length > PAGE_ROWS ? cursorOf(rows[PAGE_ROWS]!) : undefined });

const scan = async (key: Key, command: string, { cursor = '0', search, signal }: Request, rowsOf: (items: Reply | undefined) => Row[]): Promise<Page<Row>> => {
  const rows: Row[] = [];
  let count = PAGE_ROWS;
  do {
    signal.throwIfAborted();
    const [next, items] = listIn(await key.read([command, cursor, 'MATCH', fromBinary(parsePattern(search)), 'COUNT', String(count)]));
    cursor = textIn(next);
    rows.push(...rowsOf(items));
    count = listIn(items).length > 0 ? PAGE_ROWS : SPARSE_COUNT;
  } while (cursor !== '0' && rows.length < PAGE_ROWS);
  return { rows, next: cursor === '0' ? undefined : cursor };
};

const hash: Collection = {
  noun: 'field', label: 'Field', value: 'Value', search: 'Field prefix or pattern', inputs: ['Field', 'Value'],
  add: (inputs) => ['HSETNX', ...inputs],
  async page(key, request) {
    const page = await scan(key, 'HSCAN', request, (items) => pairs(items).map(([label, value]) => ({ label, value })));
    const rows = page.rows.filter(({ label }) => !isTruncated(label!));
    const ttls = rows.length > 0 ? await optional(key.ask('HPTTL', 'FIELDS', String(rows.length), ...rows.map(({ label }) => label!))) : [];
    listIn(ttls).forEach((ttlMs, index) => { rows[index]!.ttlMs = Number(ttlMs); });
    return page;
  },
  get: ({ label }) => ['HGET', label!],
  edit: (key, { label, value }, input) => key.writeIf(['HGET', label!], value, [['HSETEX', 'FXX', 'KEEPTTL', 'FIELDS', '1', label!, input]]),
  remove: (key, { label }) => key.ask('HDEL', label!),
};

const list: Collection = {
  noun: 'element', label: 'Index', value: 'Element', search: 'Start at index', inputs: ['Element'],
  add: (inputs) => ['RPUSH', ...inputs],
  async page(key, { cursor, search }) {
    let start = Number(cursor ?? search);
    if (!Number.isSafeInteger(start)) throw new Error('the index must be an integer; a negative one counts from the end');
    if (start < 0) start = Math.max(0, start + Number(await key.ask('LLEN')));
    const values = listIn(await key.read(['LRANGE', String(start), String(start + PAGE_ROWS)]));
    return pageOf(values.map((value, index) => ({ label: bytesIn(start + index), value: bytesIn(value) })), ({ label }) => textIn(label));
  },
  get: ({ label }) => ['LINDEX', label!],
  edit: (key, { label, value }, input) => key.writeIf(['LINDEX', label!], value, [['LSET', label!, input]]),
  remove(key, { label, value }) {
    // LREM removes by value, and the list may have duplicates.
    const marker = crypto.getRandomValues(new Uint8Array(16));
    return key.writeIf(['LINDEX', label!], value, [['LSET', label!, marker], ['LREM', '1', marker]]);
  },
};

const set: Collection = {
  noun: 'member', value: 'Member', search: 'Member prefix or pattern', inputs: ['Member'],
  add: (inputs) => ['SADD', ...inputs],
  page: (key, request) => scan(key, 'SSCAN', request, (items) => listIn(items).map((value) => ({ value: bytesIn(value) }))),
  // Add first: removing the only member would delete the key and its TTL.
  edit: (key, { value }, input) => key.writeIf(['SISMEMBER', value], 1, [['SADD', input], ['SREM', value]]),
  remove: (key, { value }) => key.ask('SREM', value),
};

const scored = (items: Reply | undefined): Row[] => pairs(items).map(([value, label]) => ({ label, value }));

const zset: Collection = {
  noun: 'member', label: 'Score', value: 'Member', search: 'Member prefix or pattern', orders: ['Lowest first', 'Highest first'], inputs: ['Score', 'Member'],
  add: (inputs) => ['ZADD', 'NX', ...inputs],
  async page(key, request) {
    if (request.search !== '') return scan(key, 'ZSCAN', request, scored);
    const start = Number(request.cursor ?? 0);
    const end = String(start + PAGE_ROWS);
    return pageOf(scored(await key.read(['ZRANGE', String(start), end, ...(request.isReversed ? ['REV'] : []), 'WITHSCORES'])), () => end);
  },
  edit: (key, { label, value }, input) => key.writeIf(['ZSCORE', value], Number(textIn(label).replace(/inf$/, 'Infinity')), [['ZADD', 'XX', input, value]]),
  remove: (key, { value }) => key.ask('ZREM', value),
};

const stream: Collection = {
  noun: 'entry', label: 'ID', value: 'Fields', search: 'Start at ID', orders: ['Newest first', 'Oldest first'], inputs: ['Field', 'Value'],
  add: (inputs) => ['XADD', '*', ...inputs],
  async page(key, { cursor, search, isReversed }) {
    const start = cursor ?? search;
    const range: KeyCommand = isReversed ? ['XRANGE', start || '-', '+'] : ['XREVRANGE', start || '+', '-'];
    const entries = listIn(await key.read([...range, 'COUNT', String(PAGE_ROWS + 1)])).map(listIn);
    return pageOf(entries.map(([id, fields]) => ({ label: bytesIn(id), value: new Uint8Array(), fields: pairs(fields) })), ({ label }) => textIn(label));
  },
  remove: (key, { label }) => key.ask('XDEL', label!),
};

export const COLLECTIONS: Partial<Record<string, Collection>> = { hash, list, set, zset, stream };

export const TYPE_NAMES = ['string', ...Object.keys(COLLECTIONS)];
