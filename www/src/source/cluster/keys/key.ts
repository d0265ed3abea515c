// Reads and conditional writes of one key.
import { fromBinary } from '../../../asking/words.js';
import { readSummary, type Summary } from '../../contents.js';
import type { Reply, Word } from '../../source.js';
import { isTruncated } from '../parser.js';
import { bytesIn, listIn, Refusal } from '../resp.js';
import type { Keyspace, Name } from './keyspace.js';

/** A command without its key, which is the first argument. */
export type KeyCommand = readonly [command: string, ...rest: Word[]];

export interface Metadata extends Summary {
  /** Negative without a TTL. */
  ttlMs: number;
  bytes: number | undefined;
}

/** Larger values cannot be edited, and larger elements are truncated in a page. */
export const MAX_EDIT_BYTES = 2 ** 20;
export const CONFLICT = 'another client has changed or deleted it; nothing was written. Refresh the key and try again';
const MAX_ATTEMPTS = 10;

/** The reply, or undefined if the user's ACL or an older node rejects the command. */
export const optional = <T>(reply: Promise<T>): Promise<T | undefined> =>
  reply.catch((error: unknown) => {
    if (error instanceof Refusal && /^(NOPERM|ERR unknown)/.test(error.message)) return undefined;
    throw error;
  });

export const isEqual = (one: Reply, other: Reply): boolean =>
  one instanceof Uint8Array && other instanceof Uint8Array ? one.length === other.length && one.every((byte, index) => byte === other[index]) : one === other;

export class Key {
  readonly keyspace: Keyspace;
  readonly bytes: Uint8Array;

  constructor(keyspace: Keyspace, name: Name) {
    this.keyspace = keyspace;
    this.bytes = fromBinary(name);
  }

  #words([command, ...rest]: KeyCommand): Word[] {
    if (rest.some((word) => typeof word !== 'string' && isTruncated(word))) throw new Error('the element is too large for the console; use a client library');
    return [command, this.bytes, ...rest];
  }

  ask(...command: KeyCommand): Promise<Reply> {
    return this.keyspace.ask(...this.#words(command));
  }

  /** Truncates the reply's strings to `maxBytes`. */
  read(command: KeyCommand, maxBytes = MAX_EDIT_BYTES): Promise<Reply> {
    return this.keyspace.link().askTruncated(maxBytes, this.#words(command));
  }

  async substring(offset: number, length: number): Promise<Uint8Array> {
    return bytesIn(await this.ask('GETRANGE', String(offset), String(offset + length - 1)));
  }

  async metadata(): Promise<Metadata> {
    const [summary, ttlMs, bytes] = await Promise.all([readSummary((command) => this.ask(command)), this.ask('PTTL'), optional(this.keyspace.ask('MEMORY', 'USAGE', this.bytes))]);
    return { ...summary, ttlMs: Number(ttlMs), bytes: typeof bytes === 'number' ? bytes : undefined };
  }

  /** Runs `writes` atomically, provided that `check` still replies `expected`. */
  async writeIf(check: KeyCommand, expected: Reply, writes: readonly KeyCommand[], conflict = CONFLICT): Promise<void> {
    const link = this.keyspace.connect();
    try {
      for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
        // MULTI must have succeeded before the writes are sent, or they would run unconditionally.
        const [, current] = await Promise.all([link.ask('WATCH', this.bytes), link.ask(...this.#words(check)), link.ask('MULTI')]);
        if (!isEqual(current, expected)) throw new Error(conflict);
        const replies = await Promise.all([...writes.map((write) => this.#words(write)), ['EXEC']].map((words) => link.ask(...words)));
        const error = listIn(replies.at(-1)).find((reply) => typeof reply === 'string' && reply.startsWith('(error)'));
        if (typeof error === 'string') throw new Error(error.replace('(error) ', ''));
        if (replies.at(-1) !== null) return;
      }
      throw new Error('other clients write to the key too often; nothing was written. Try again, or use the command line');
    } finally {
      link.end();
    }
  }
}
