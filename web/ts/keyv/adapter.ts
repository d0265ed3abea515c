// A store as what Keyv keeps its entries in: `new Keyv({ store: new KeyvTrilith("cache") })`. Opened when it is first used.
//
// For Keyv 5 and 6. Times to live are durations, as Keyv 5 has them: Keyv 6 makes durations of its moments for a store that
// does not say that it takes moments.
import type { OpenOptions } from '../store/options.js';
import type { BatchStep, Store } from '../store/store.js';

export type KeyvTrilithOptions = Omit<OpenOptions<unknown>, 'keys' | 'values' | 'signal'>;
export type OpenValues = (name: string, options: KeyvTrilithOptions) => Promise<Store<unknown>>;

export interface KeyvEntry {
  key: string;
  value: unknown;
  /** It goes after so many milliseconds; never, if that is 0. */
  ttl?: number | undefined;
}

/** No name of a namespace holds it. */
const SEPARATOR = '\0';
const CLEARED_AT_ONCE = 1000;

/** What the entries make their `KeyvTrilith` of. */
export class KeyvAdapter implements AsyncDisposable {
  /** Keys of one namespace are kept apart from those of others. Set by Keyv. */
  namespace: string | undefined;
  /** Keyv 5 walks over the entries of stores that speak a dialect it knows, and looks at nothing else here. */
  readonly opts: Record<string, unknown> = { dialect: 'sqlite' };
  readonly #openStore: OpenValues;
  readonly #options: KeyvTrilithOptions;
  /** A name, or a store that was open before and stays so. */
  readonly #given: string | Store<unknown>;
  #opened: Promise<Store<unknown>> | undefined;

  /** @internal */
  constructor(openStore: OpenValues, given: string | Store<unknown>, options: KeyvTrilithOptions) {
    this.#openStore = openStore;
    this.#given = given;
    this.#options = options;
  }

  /** The store beneath. Opens it. */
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

  async get<T = unknown>(key: string): Promise<T | undefined> {
    const named = this.#prefix + key;
    return (await (await this.store()).get(named)) as T | undefined;
  }

  async getMany<T = unknown>(keys: string[]): Promise<(T | undefined)[]> {
    const named = keys.map((key) => this.#prefix + key);
    return (await (await this.store()).getMany(named)) as (T | undefined)[];
  }

  async set(key: string, value: unknown, ttl?: number): Promise<boolean> {
    const step = this.#step({ key, value, ttl });
    await (await this.store()).batch([step]);
    return true;
  }

  async setMany(entries: KeyvEntry[]): Promise<boolean[]> {
    const steps = entries.map((entry) => this.#step(entry));
    await (await this.store()).batch(steps);
    return entries.map(() => true);
  }

  async has(key: string): Promise<boolean> {
    const named = this.#prefix + key;
    return (await this.store()).has(named);
  }

  async hasMany(keys: string[]): Promise<boolean[]> {
    return Promise.all(keys.map((key) => this.has(key)));
  }

  /** Whether the key was there. */
  async delete(key: string): Promise<boolean> {
    return (await this.deleteMany([key])) !== false;
  }

  /** Whether each key was there; `false` if none was, as Keyv 5 asks only for that. */
  async deleteMany(keys: string[]): Promise<boolean[] | false> {
    const named = keys.map((key) => this.#prefix + key);
    const store = await this.store();
    const were = await Promise.all(named.map((key) => store.has(key)));
    await store.batch(named.map((key) => ({ type: 'delete', key })));
    return were.includes(true) && were;
  }

  /** Removes all keys of the namespace; where there is none, the keys that are in no namespace. */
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

  /** The same keys, without the namespace, and their values. */
  async *iterator(): AsyncGenerator<[key: string, value: unknown], void> {
    const prefix = this.#prefix;
    const store = await this.store();
    for await (const [key, value] of store.scan(prefix)) {
      if (prefix !== '' || !key.includes(SEPARATOR)) yield [key.slice(prefix.length), value];
    }
  }

  async disconnect(): Promise<void> {
    const opened = this.#opened;
    this.#opened = undefined;
    await (await opened)?.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.disconnect();
  }
}
