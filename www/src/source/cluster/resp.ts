// Redis's protocol: commands out, replies in. Pairs come as a list of names and values in turn.
import type { Reply, Word } from '../source.js';

/** A node's refusal, in its words. */
export class Refusal extends Error {}

/** A message that answers no command, such as the invalidation of a tracked key. */
export class Push {
  readonly items: Reply;

  constructor(items: Reply) {
    this.items = items;
  }
}

const encoder = new TextEncoder();
const decoder = new TextDecoder();
const LINE_END = 13;
const PUSH = '>'.charCodeAt(0);
const ROOM_BYTES = 4096;

export const encode = (words: readonly Word[]): Uint8Array => {
  const parts = words.flatMap((word) => {
    const bytes = typeof word === 'string' ? encoder.encode(word) : word;
    return [encoder.encode(`$${bytes.length}\r\n`), bytes, encoder.encode('\r\n')];
  });
  parts.unshift(encoder.encode(`*${words.length}\r\n`));
  const all = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) {
    all.set(part, at);
    at += part.length;
  }
  return all;
};

/** What has come of a reply is not all of it. */
const MORE = Symbol('more');

/** Reads replies out of bytes that come in parts. */
export class Replies {
  #bytes = new Uint8Array(ROOM_BYTES);
  #start = 0;
  #end = 0;
  #at = 0;
  /** Up to here there is no whole reply, as far as is known: long ones are not read anew with each part. */
  #wanted = 0;

  add(part: Uint8Array): void {
    if (this.#end + part.length > this.#bytes.length) {
      const left = this.#bytes.subarray(this.#start, this.#end);
      const room = Math.max(ROOM_BYTES, 2 * (left.length + part.length));
      const bytes = new Uint8Array(room);
      bytes.set(left);
      this.#wanted -= this.#start;
      [this.#bytes, this.#start, this.#end] = [bytes, 0, left.length];
    }
    this.#bytes.set(part, this.#end);
    this.#end += part.length;
  }

  /** The next reply; `undefined` as long as it is not there. */
  next(): Reply | Refusal | Push | undefined {
    if (this.#end < this.#wanted || this.#start === this.#end) return undefined;
    this.#at = this.#start;
    try {
      const reply = this.#read();
      const isPush = this.#bytes[this.#start] === PUSH;
      this.#start = this.#at;
      return isPush && !(reply instanceof Refusal) ? new Push(reply) : reply;
    } catch (stop) {
      if (stop !== MORE) throw stop;
      return undefined;
    }
  }

  #line(): string {
    const end = this.#bytes.indexOf(LINE_END, this.#at);
    if (end < 0 || end + 2 > this.#end) throw MORE;
    const line = decoder.decode(this.#bytes.subarray(this.#at, end));
    this.#at = end + 2;
    return line;
  }

  #block(length: number): Uint8Array {
    const end = this.#at + length;
    if (end + 2 > this.#end) {
      this.#wanted = end + 2;
      throw MORE;
    }
    const block = this.#bytes.slice(this.#at, end);
    this.#at = end + 2;
    return block;
  }

  #list(length: number): Reply[] {
    return Array.from({ length }, () => {
      const reply = this.#read();
      return reply instanceof Refusal ? `(error) ${reply.message}` : reply;
    });
  }

  #read(): Reply | Refusal {
    const line = this.#line();
    const rest = line.slice(1);
    switch (line[0]) {
      case '+': return rest;
      case '-': return new Refusal(rest);
      case '!': return new Refusal(decoder.decode(this.#block(Number(rest))));
      case ':': return Number.isSafeInteger(Number(rest)) ? Number(rest) : BigInt(rest);
      case ',': return Number(rest.replace('inf', 'Infinity'));
      case '(': return BigInt(rest);
      case '#': return rest === 't' ? 1 : 0;
      case '_': return null;
      case '$': return rest === '-1' ? null : this.#block(Number(rest));
      // The first four bytes say what kind of text it is.
      case '=': return decoder.decode(this.#block(Number(rest))).slice(4);
      case '*': case '~': case '>': return rest === '-1' ? null : this.#list(Number(rest));
      case '%': return this.#list(2 * Number(rest));
      default: throw new Error(`invalid RESP reply from the node: ${line.slice(0, 40)}`);
    }
  }
}

export const textIn = (reply: Reply | undefined): string => (reply instanceof Uint8Array ? decoder.decode(reply) : String(reply ?? ''));

/** The elements of a list; none of anything else. */
export const listIn = (reply: Reply | undefined): readonly Reply[] => (Array.isArray(reply) ? reply : []);

/** Names and values, of a list in which they take turns. */
export const pairsIn = (reply: Reply | undefined): Map<string, Reply> => {
  const list = listIn(reply);
  return new Map(Array.from({ length: Math.floor(list.length / 2) }, (_, at) => [textIn(list[2 * at]), list[2 * at + 1]!]));
};
