// A key's type, size and first elements, read by ordinary commands: from a cluster, or from a ring in the page.
import { listIn, textIn } from './cluster/resp.js';
import type { Reply } from './source.js';

/** Sends a command about one key: its name, and the words that follow the key. */
export type AskAboutKey = (command: string, ...rest: string[]) => Promise<Reply>;

export interface Summary {
  type: string;
  /** Bytes of a string, elements of a collection. */
  length: number;
}

export interface Contents extends Summary {
  /** The first elements, with a cell for each of the type's columns. A string has one cell, its beginning. */
  rows: (readonly Reply[])[];
}

/** How much of a string, or of an element, is shown. */
export const PREVIEW_BYTES = 2048;
const ROWS = 50;
const LAST = String(ROWS - 1);

interface Type {
  lengthCommand: string;
  units: readonly [one: string, many: string];
  columns: readonly string[];
  rows(ask: AskAboutKey): Promise<Contents['rows']>;
}

/** Pairs, whether they come nested or flat. */
const pairsOf = (reply: Reply | undefined): Reply[][] => {
  const flat = listIn(reply).flatMap((item) => item);
  return Array.from({ length: flat.length / 2 }, (_, at) => flat.slice(2 * at, 2 * at + 2));
};

const scan = async (ask: AskAboutKey, command: string): Promise<Reply | undefined> =>
  listIn(await ask(command, '0', 'COUNT', String(ROWS)))[1];

export const TYPES: Partial<Record<string, Type>> = {
  string: {
    lengthCommand: 'STRLEN', units: ['byte', 'bytes'], columns: [],
    rows: async (ask) => [[await ask('GETRANGE', '0', String(PREVIEW_BYTES))]],
  },
  list: {
    lengthCommand: 'LLEN', units: ['element', 'elements'], columns: ['Index', 'Element'],
    rows: async (ask) => listIn(await ask('LRANGE', '0', LAST)).map((element, index) => [index, element]),
  },
  set: {
    lengthCommand: 'SCARD', units: ['member', 'members'], columns: ['Member'],
    rows: async (ask) => listIn(await scan(ask, 'SSCAN')).map((member) => [member]),
  },
  hash: {
    lengthCommand: 'HLEN', units: ['field', 'fields'], columns: ['Field', 'Value'],
    rows: async (ask) => pairsOf(await scan(ask, 'HSCAN')),
  },
  zset: {
    lengthCommand: 'ZCARD', units: ['member', 'members'], columns: ['Member', 'Score'],
    rows: async (ask) => pairsOf(await ask('ZRANGE', '0', LAST, 'WITHSCORES')),
  },
  stream: {
    lengthCommand: 'XLEN', units: ['entry', 'entries'], columns: ['ID', 'Fields and values'],
    rows: async (ask) =>
      listIn(await ask('XRANGE', '-', '+', 'COUNT', String(ROWS))).map(listIn).map(([id, fields]) => [textIn(id), fields ?? []]),
  },
};

export const readSummary = async (ask: AskAboutKey): Promise<Summary> => {
  const type = textIn(await ask('TYPE'));
  const command = TYPES[type]?.lengthCommand;
  return { type, length: command ? Number(await ask(command)) : 0 };
};

export const readContents = async (ask: AskAboutKey): Promise<Contents> => {
  const summary = await readSummary(ask);
  const rows = (await TYPES[summary.type]?.rows(ask)) ?? [];
  return { ...summary, rows: rows.slice(0, ROWS) };
};
