// The visitor's own keys, in a store of this browser: the npm package over IndexedDB. It is loaded when there is something to keep.
import { signal } from '@preact/signals';
import type { Codec, Store } from 'trilith';
import { bytesOf, wordOf } from '../asking/words.js';
import type { Word } from '../source/source.js';

const NAME = 'trilith-demo';
/** Says that there is something, so that a visit without keys loads nothing. */
const FLAG = 'has-keys';
/** A century. Redis accepts TTLs that a JavaScript number cannot hold exactly. */
const MAX_TTL_MS = 100 * 365 * 86_400_000;
/** Keys and values may be any bytes. Those that are text are read as strings. */
const WORDS: Codec<Word> = { encode: bytesOf, decode: wordOf };

export class Kept {
  readonly entries = signal<readonly (readonly [key: Word, value: Word])[]>([]);
  #store: Promise<Store<Word, Uint8Array>> | undefined;

  get isUsed(): boolean {
    return localStorage.getItem(FLAG) !== null;
  }

  /** The store itself. */
  store(): Promise<Store<Word, Uint8Array>> {
    this.#store ??= import('trilith').then(({ open }) => open<Word, 'bytes'>(NAME, { keys: 'bytes', values: WORDS, durability: 'always' }));
    return this.#store;
  }

  /** Refreshes `entries`. */
  async load(): Promise<void> {
    if (!this.isUsed) return;
    const entries: [Word, Word][] = [];
    for await (const [key, value] of await this.store()) entries.push([wordOf(key), value]);
    this.entries.value = entries;
  }

  /** Resolves once the change is durable. `undefined` removes the key. */
  async put(key: Word, value: Word | undefined, ttlMs?: number): Promise<void> {
    if (value !== undefined) {
      localStorage.setItem(FLAG, '1');
      await (await this.store()).put(key, value, { ttl: ttlMs && Math.min(ttlMs, MAX_TTL_MS) });
    } else if (this.isUsed) {
      await (await this.store()).delete(key);
    }
  }

  async clear(): Promise<void> {
    await (await this.store()).clear();
    this.entries.value = [];
    localStorage.removeItem(FLAG);
  }

  /** As an RDB file: Redis reads it as well. */
  async export(): Promise<Blob> {
    const parts: BlobPart[] = [];
    for await (const part of (await this.store()).export()) parts.push(part as Uint8Array<ArrayBuffer>);
    return new Blob(parts);
  }

  async import(file: Blob): Promise<void> {
    localStorage.setItem(FLAG, '1');
    await (await this.store()).import(file);
    await this.load();
  }
}
