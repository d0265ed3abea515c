// A store as what Keyv keeps its entries in: `new Keyv({ store: new KeyvTrilith("cache") })`. Opened when it is first used.
//
// For Keyv 5 and 6. Times to live are durations, as Keyv 5 has them: Keyv 6 makes durations of its moments for a store that
// does not say that it takes moments.
import { Opaque } from '../store/opaque.js';
import type { OpenOptions } from '../store/options.js';
import type { BatchStep, Store } from '../store/store.js';

/** The options of `open`, without `keys`, `values` and `signal`. */
export type KeyvTrilithOptions = Omit<OpenOptions<unknown>, 'keys' | 'values' | 'signal'>;
export type OpenValues = (name: string, options: KeyvTrilithOptions) => Promise<Store<unknown>>;

/** An entry for `setMany()`. */
export interface KeyvEntry {
  key: string;
  value: unknown;
  /** TTL in milliseconds. 0 or `undefined` means no expiry; a negative TTL deletes the key. */
  ttl?: number | undefined;
}

/** No name of a namespace holds it. */
const SEPARATOR = '\0';
const CLEARED_AT_ONCE = 1000;

/** The base class of `KeyvTrilith`. */
export class KeyvAdapter extends Opaque implements AsyncDisposable {
  /** The namespace, set by Keyv. Keys are stored as namespace, NUL, key. */
  namespace: string | undefined;
  /** For Keyv 5, which enables `iterator()` only for adapters that declare a dialect it knows. */
  readonly opts: Record<string, unknown> = { dialect: 'sqlite' };
  readonly #openStore: OpenValues;
  readonly #options: KeyvTrilithOptions;
  /** A name, or a store that was open before and stays so. */
  readonly #given: string | Store<unknown>;
  #opened: Promise<Store<unknown>> | undefined;

  /** @internal */
  constructor(openStore: OpenValues, given: string | Store<unknown>, options: KeyvTrilithOptions) {
    super();
    this.#openStore = openStore;
    this.#given = given;
    this.#options = options;
  }

  /** Returns the underlying store, opening it if necessary. */
  async store(): Promise<Store<unknown>> {
    if (typeof this.#given !== 'string') return this.#given;
    this.#opened ??= this.#openStore(this.#given, this.#options).catch((error: unknown) => {
      // The next call tries again.
      this.#opened = undefined;
      throw error;
    });
    return this.#opened;
  }

  get #prefix(): string {
    return this.namespace === undefined ? '' : this.namespace + SEPARATOR;
  }

  #step({ key, value, ttl }: KeyvEntry): BatchStep<unknown> {
    const named = this.#prefix + key;
    if (value === undefined || (ttl !== undefined && ttl < 0)) return { type: 'delete', key: named };
    return { type: 'put', key: named, value, ttl: ttl || undefined };
  }

  /** Returns the value of a key, or `undefined` if the key does not exist. */
  async get<T = unknown>(key: string): Promise<T | undefined> {
    const named = this.#prefix + key;
    return (await (await this.store()).get(named)) as T | undefined;
  }

  /** Returns the values of `keys` in the same order, with `undefined` for missing keys. */
  async getMany<T = unknown>(keys: string[]): Promise<(T | undefined)[]> {
    const named = keys.map((key) => this.#prefix + key);
    return (await (await this.store()).getMany(named)) as (T | undefined)[];
  }

  /** Sets a key, with an optional TTL in milliseconds. An `undefined` value or a negative TTL deletes the key. */
  async set(key: string, value: unknown, ttl?: number): Promise<boolean> {
    const step = this.#step({ key, value, ttl });
    await (await this.store()).batch([step]);
    return true;
  }

  /** Sets several keys atomically. */
  async setMany(entries: KeyvEntry[]): Promise<boolean[]> {
    const steps = entries.map((entry) => this.#step(entry));
    await (await this.store()).batch(steps);
    return entries.map(() => true);
  }

  /** Returns whether a key exists. */
  async has(key: string): Promise<boolean> {
    const named = this.#prefix + key;
    return (await this.store()).has(named);
  }

  /** Returns whether each key exists. */
  async hasMany(keys: string[]): Promise<boolean[]> {
    return Promise.all(keys.map((key) => this.has(key)));
  }

  /** Deletes a key and returns whether it existed. */
  async delete(key: string): Promise<boolean> {
    return (await this.deleteMany([key])) !== false;
  }

  /** Deletes keys and returns whether each existed. Returns `false` if none did, because Keyv 5 expects a boolean. */
  async deleteMany(keys: string[]): Promise<boolean[] | false> {
    const named = keys.map((key) => this.#prefix + key);
    const store = await this.store();
    const were = await Promise.all(named.map((key) => store.has(key)));
    await store.batch(named.map((key) => ({ type: 'delete', key })));
    return were.includes(true) && were;
  }

  /** Deletes all keys in the namespace. Without a namespace, deletes only keys that have none. */
  async clear(): Promise<void> {
    const prefix = this.#prefix;
    const store = await this.store();
    if (prefix !== '') return store.clear(prefix);
    // Key by key: a range between two namespaces could take one with it that is first written to meanwhile.
    let steps: BatchStep<unknown>[] = [];
    for await (const key of store.keys()) {
      if (!key.includes(SEPARATOR)) steps.push({ type: 'delete', key });
      if (steps.length < CLEARED_AT_ONCE) continue;
      await store.batch(steps);
      steps = [];
    }
    await store.batch(steps);
  }

  /** Iterates over the entries that `clear()` would delete. Keys are returned without the namespace. */
  async *iterator(): AsyncGenerator<[key: string, value: unknown], void> {
    const prefix = this.#prefix;
    const store = await this.store();
    for await (const [key, value] of store.scan(prefix)) {
      if (prefix !== '' || !key.includes(SEPARATOR)) yield [key.slice(prefix.length), value];
    }
  }

  /** Closes the store if this adapter opened it. A store passed to the constructor stays open. */
  async disconnect(): Promise<void> {
    const opened = this.#opened;
    this.#opened = undefined;
    await (await opened)?.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.disconnect();
  }
}
