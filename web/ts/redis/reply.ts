// Decodes the RESP3 that this package's own server writes.
import { TextDecoder } from '../platform/builtins.js';

/** An error reply, such as `WRONGTYPE Operation against a key holding the wrong kind of value`. */
export class ReplyError extends Error {
  override readonly name = 'ReplyError';
  /** The first word of the message, such as `WRONGTYPE`. */
  readonly code: string = this.message.split(' ', 1)[0] ?? '';
}

/** A reply. Maps are objects, sets are arrays, and integers beyond 2^53 are bigints. */
export type Reply = string | number | bigint | boolean | null | ReplyError | Reply[] | { [field: string]: Reply };

/** A reply whose strings, except statuses such as `OK`, are bytes. Maps are arrays of alternating keys and values. */
export type BytesReply = Uint8Array | string | number | bigint | boolean | null | ReplyError | BytesReply[];

export interface ReplySink {
  /** Whether the next reply is to be a `BytesReply`. */
  wantsBytes(): boolean;
  reply(reply: unknown): void;
  push(items: BytesReply[]): void;
}

interface Aggregate {
  type: string;
  length: number;
  items: unknown[];
}

const LF = 10;
/** The format and the colon before a verbatim string. */
const VERBATIM_PREFIX = 4;
/** Shorter ASCII strings are built in a loop, which is faster than a call of `TextDecoder`. */
const SHORT_STRING = 24;

const utf8 = new TextDecoder('utf-8', { ignoreBOM: true });

export const textOf = (bytes: Uint8Array, start = 0, end = bytes.length): string => {
  let [text, index] = ['', start];
  if (end - start <= SHORT_STRING) {
    for (let byte; index < end && (byte = bytes[index] ?? 0) < 128; index++) text += String.fromCharCode(byte);
  }
  return index === end ? text : utf8.decode(bytes.subarray(start, end));
};

const scalarOf = (type: string, line: string): Reply => {
  switch (type) {
    case '-': return new ReplyError(line);
    case ':': return Number.isSafeInteger(Number(line)) ? Number(line) : BigInt(line);
    // A script can call any text a big number.
    case '(': return /^-?\d+$/.test(line) ? BigInt(line) : line;
    case ',': return Number(line.replace('inf', 'Infinity'));
    case '#': return line === 't';
    case '_': return null;
    default: return line;
  }
};

/** `fromEntries` defines properties, so a field called `__proto__` is one like any other. */
const objectOf = (items: unknown[]): object =>
  Object.fromEntries(Array.from({ length: items.length / 2 }, (_, pair) => [String(items[2 * pair]), items[2 * pair + 1]]));

export class ReplyParser {
  readonly #sink: ReplySink;
  /** The aggregates that are incomplete, outermost first. */
  readonly #open: Aggregate[] = [];
  /** The start of an incomplete line or string, and how many more bytes it needs at least. */
  #chunks: Uint8Array[] = [];
  #missing = 0;
  #keepsBytes = false;

  constructor(sink: ReplySink) {
    this.#sink = sink;
  }

  feed(chunk: Uint8Array): void {
    this.#chunks.push(chunk);
    this.#missing -= chunk.length;
    if (this.#missing > 0) return;
    const bytes = this.#chunks.length === 1 ? chunk : joined(this.#chunks);
    this.#chunks = [];
    for (let start = 0; start < bytes.length; ) {
      const end = this.#parse(bytes, start);
      this.#missing = end - bytes.length;
      if (this.#missing > 0) this.#chunks.push(bytes.subarray(start));
      start = end;
    }
  }

  /** Parses one element, and returns its end. If that lies beyond the bytes, nothing has been consumed. */
  #parse(bytes: Uint8Array, start: number): number {
    const next = bytes.indexOf(LF, start) + 1;
    if (next === 0) return bytes.length + 1;
    const type = textOf(bytes, start, start + 1);
    const line = textOf(bytes, start + 1, next - 2);
    if (this.#open.length === 0) this.#keepsBytes = type === '>' || this.#sink.wantsBytes();
    if (type === '$' || type === '=') {
      const [first, end] = [type === '=' ? next + VERBATIM_PREFIX : next, next + Number(line)];
      if (end + 2 <= bytes.length) this.#emit(this.#keepsBytes ? bytes.slice(first, end) : textOf(bytes, first, end));
      return end + 2;
    }
    if ('*~%>'.includes(type)) {
      this.#open.push({ type, length: Number(line) * (type === '%' ? 2 : 1), items: [] });
      this.#closeIfComplete();
    } else {
      this.#emit(scalarOf(type, line));
    }
    return next;
  }

  #emit(value: unknown): void {
    const parent = this.#open.at(-1);
    if (parent) parent.items.push(value);
    else this.#sink.reply(value);
    this.#closeIfComplete();
  }

  #closeIfComplete(): void {
    const last = this.#open.at(-1);
    if (!last || last.items.length < last.length) return;
    this.#open.pop();
    if (last.type === '>' && this.#open.length === 0) this.#sink.push(last.items as BytesReply[]);
    else this.#emit(last.type === '%' && !this.#keepsBytes ? objectOf(last.items) : last.items);
  }
}

const joined = (chunks: Uint8Array[]): Uint8Array => {
  const all = new Uint8Array(chunks.reduce((sum, chunk) => sum + chunk.length, 0));
  let offset = 0;
  for (const chunk of chunks) {
    all.set(chunk, offset);
    offset += chunk.length;
  }
  return all;
};
