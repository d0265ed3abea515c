// The visitor's own keys, in a store of this browser: the npm package over IndexedDB. It is loaded when there is something to keep.
import { signal } from '@preact/signals';
import type { Codec, Store } from 'trilith';
import { bytesOf, wordOf } from '../asking/words.js';
import type { Word } from '../source/source.js';

const NAME = 'trilith-demo';
/** Says that there is something, so that a visit without keys loads nothing. */
const FLAG = 'has-keys';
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

  async load(): Promise<void> {
    const entries: [Word, Word][] = [];
    for await (const [key, value] of await this.store()) entries.push([wordOf(key), value]);
    this.entries.value = entries;
    if (entries.length > 0) localStorage.setItem(FLAG, '1');
    else localStorage.removeItem(FLAG);
  }

  /** Done when it would survive the end of the browser. `undefined` removes the key. */
  async put(key: Word, value: Word | undefined): Promise<void> {
    const store = await this.store();
    if (value === undefined) {
      await store.delete(key);
    } else {
      localStorage.setItem(FLAG, '1');
      await store.put(key, value);
    }
    await this.load();
  }

  async clear(): Promise<void> {
    await (await this.store()).clear();
    await this.load();
  }

  /** As an RDB file: Redis reads it as well. */
  async export(): Promise<Blob> {
    const parts: BlobPart[] = [];
    for await (const part of (await this.store()).export()) parts.push(part as Uint8Array<ArrayBuffer>);
    return new Blob(parts);
  }

  async import(file: Blob): Promise<void> {
    await (await this.store()).import(file);
    await this.load();
  }
}
