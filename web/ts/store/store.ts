// The store as a program uses it: keys are strings or bytes, values what the codec makes of them.
import type { Answer, Args, Handle, ImportResult, MaybePromise, Method, Stats } from '../engine/calls.js';
import type { Access, Explanation } from '../wasm/types.js';
import { unlessAborted, type Abortable } from './abort.js';
import { checkOptions, checkProperties, listOf } from './arguments.js';
import { closeOrTerminate } from './closing.js';
import { decodePart, type Key, type StoreCodec, type Text } from './codec.js';
import { isStorageLoss, TrilithError } from './errors.js';
import { decodeValues, encodeChanges, encodeKeys, type Put } from './flat.js';
import type { Gathered } from './gather.js';
import { InTurn, type Coming } from './in-turn.js';
import { Opaque } from './opaque.js';
import { byteRange, RANGE_PROPERTIES, rangeIn, type KeyRange } from './range.js';
import { bytesOf, type Context } from './reader.js';
import { scanEntries, scanKeys, scanValues, type Entry, type ScanOptions } from './scan.js';
import { Snapshot } from './snapshot.js';
import { Export, importFrom, type ImportSource } from './transfer.js';
import { Watch, type Watches } from './watch.js';

/** Options for `put()` and `compareAndSet()`. */
export interface PutOptions extends Abortable {
  /**
   * TTL in milliseconds; by default the key does not expire. Expiry follows the wall clock, so expired keys can
   * reappear if the clock is set back.
   */
  ttl?: number | undefined;
}

/** One operation in a `batch()`. `ttl` is in milliseconds. */
export type BatchStep<V> =
  | { type: 'put'; key: Key; value: V; ttl?: number | undefined }
  | { type: 'delete'; key: Key }
  | ({ type: 'clear' } & KeyRange);

const PUT_OPTIONS = ['ttl', 'signal'];
const STEP_PROPERTIES = new Map<unknown, readonly string[]>([
  ['put', ['type', 'key', 'value', 'ttl']],
  ['delete', ['type', 'key']],
  ['clear', ['type', ...RANGE_PROPERTIES]],
]);

/** Where the engine runs: in the calling thread (`'here'`) or in a Web Worker. */
export type Place = 'here' | 'worker';

export interface StoreParts<V, K> {
  backend: Gathered;
  codec: StoreCodec<V>;
  text: Text;
  keyOf(bytes: Uint8Array): K;
  watches: Watches;
  place: Place;
  closeTimeoutMs: number;
  persist(): Promise<boolean>;
  /** Deletes the store, which is closed by then. */
  destroy(): Promise<void>;
}

/**
 * An open key-value store, created by `open`.
 *
 * Writes take effect in the order they are issued, whether or not they are awaited. A read sees every write that
 * resolved before the read was issued; it may or may not see writes that are still pending.
 */
export class Store<V, K = string> extends Opaque implements AsyncDisposable {
  /** Whether this store runs in a Web Worker or in the calling thread. In both cases another tab may own it. */
  readonly place: Place;
  readonly #context: Context<V, K> & { backend: Gathered };
  readonly #watches: Watches;
  readonly #persist: () => Promise<boolean>;
  readonly #destroy: () => Promise<void>;
  readonly #closeTimeoutMs: number;
  readonly #inTurn = new InTurn();
  #lastHandle: Handle = 0;
  #isClosed = false;
  #closing: Promise<void> | undefined;
  #destroying: Promise<void> | undefined;
  /** Set by closing, if the storage had been lost. */
  #loss: TrilithError | undefined;

  /** @internal */
  constructor({ backend, codec, text, keyOf, watches, place, closeTimeoutMs, persist, destroy }: StoreParts<V, K>) {
    super();
    this.#context = { backend, codec, text, keyOf, newHandle: () => (this.#lastHandle += 1) };
    this.#watches = watches;
    this.#persist = persist;
    this.#destroy = destroy;
    this.#closeTimeoutMs = closeTimeoutMs;
    this.place = place;
  }

  /** Returns the value of a key, or `undefined` if the key does not exist. */
  async get(key: Key, options?: Abortable): Promise<V | undefined> {
    this.#check(options);
    const work = this.#context.backend.get(bytesOf(this.#context, key));
    const bytes = work instanceof Promise ? await unlessAborted(options?.signal, work) : work;
    return bytes && this.#context.codec.decode(bytes);
  }

  /** Returns the values of `keys` in the same order, with `undefined` for missing keys. */
  async getMany(keys: Iterable<Key>, options?: Abortable): Promise<(V | undefined)[]> {
    const flat = encodeKeys(listOf(keys, 'keys', (key) => bytesOf(this.#context, key)));
    const values = decodeValues(await this.#call(options, 'getMany', flat));
    return values.map((bytes) => bytes && decodePart(this.#context.codec, bytes));
  }

  /** Returns whether a key exists. */
  async has(key: Key, options?: Abortable): Promise<boolean> {
    return this.#call(options, 'has', bytesOf(this.#context, key));
  }

  /** Returns a key's expiry time in Unix milliseconds, 0 if it has no TTL, or `undefined` if it does not exist. */
  async deadline(key: Key, options?: Abortable): Promise<number | undefined> {
    return this.#call(options, 'deadline', bytesOf(this.#context, key));
  }

  /**
   * Sets a key, replacing its value and TTL. Resolves when the write is as durable as the `durability` option
   * requires. The encoded value can be at most 512 MiB.
   */
  async put(key: Key, value: V, options?: PutOptions): Promise<void> {
    this.#check(options, PUT_OPTIONS);
    const { codec } = this.#context;
    const change: Coming = { type: 'put', key: bytesOf(this.#context, key), value: codec.encode(value), ttlMs: options?.ttl };
    return this.#write([change], options?.signal);
  }

  /** Deletes a key. Does nothing if the key does not exist. */
  async delete(key: Key, options?: Abortable): Promise<void> {
    this.#check(options);
    return this.#write([{ type: 'delete', key: bytesOf(this.#context, key) }], options?.signal);
  }

  /** Applies operations atomically, even across a crash. If several affect the same key, the last one wins. */
  async batch(steps: Iterable<BatchStep<V>>, options?: Abortable): Promise<void> {
    this.#check(options);
    const changes = listOf(steps, 'batch', (step) => this.#changeOf(step));
    if (changes.length > 0) await this.#write(changes, options?.signal);
  }

  /** Deletes all keys in a range. A string or `Uint8Array` is a prefix. Without a range, deletes every key. */
  async clear(range: Key | (KeyRange & Abortable) = {}, options?: Abortable): Promise<void> {
    const given = rangeIn(range, ['signal']);
    checkOptions(options);
    const signal = options?.signal ?? given.signal;
    this.#check({ signal });
    return this.#write([this.#clearing(given)], signal);
  }

  /**
   * Atomically sets a key to `value` if its current value equals `expected`, and returns whether it did.
   *
   * Values are compared in encoded form, so objects with the same properties in a different order are not equal.
   *
   * @param expected The expected value, or `undefined` to require that the key does not exist.
   * @param value The new value, or `undefined` to delete the key.
   */
  async compareAndSet(
    key: Key,
    expected: V | undefined,
    value: V | undefined,
    options?: PutOptions,
  ): Promise<boolean> {
    this.#check(options, PUT_OPTIONS);
    const { ttl, signal } = options ?? {};
    const keyed = bytesOf(this.#context, key);
    const puts = [expected, value].map((given): Coming => {
      const bytes = given === undefined ? new Uint8Array() : this.#context.codec.encode(given);
      return { type: 'put', key: keyed, value: bytes, ttlMs: ttl };
    });
    const done = this.#inTurn.run(puts, (ready) => {
      // Checked as any write is.
      encodeChanges(ready);
      const [old, next] = ready as [Put, Put];
      const before = expected === undefined ? undefined : old.value;
      return this.#context.backend.call('compareAndSet', old.key, before, value === undefined ? undefined : next.value, ttl);
    });
    return unlessAborted(signal, done);
  }

  /**
   * Iterates over the entries in a range, in bytewise key order. A string or `Uint8Array` is a prefix. The scan reads
   * from an implicit snapshot and does not see later writes.
   */
  scan(options: Key | ScanOptions = {}): AsyncIterableIterator<Entry<V, K>> {
    this.#check();
    return scanEntries(this.#context, options);
  }

  /** Like `scan()`, but yields only keys. */
  keys(options: Key | ScanOptions = {}): AsyncIterableIterator<K> {
    this.#check();
    return scanKeys(this.#context, options);
  }

  /** Like `scan()`, but yields only values. */
  values(options: Key | ScanOptions = {}): AsyncIterableIterator<V> {
    this.#check();
    return scanValues(this.#context, options);
  }

  /** Iterates over all entries, like `scan()`. */
  [Symbol.asyncIterator](): AsyncIterableIterator<Entry<V, K>> {
    return this.scan();
  }

  /** Creates a point-in-time view of the store. Close it after use: it pins memory and files. */
  async snapshot(options?: Abortable): Promise<Snapshot<V, K>> {
    const handle = this.#context.newHandle();
    await this.#call(options, 'snapshot', handle);
    return new Snapshot(this.#context, handle);
  }

  /** Subscribes to changes of keys that start with `prefix`, including changes made by other tabs and workers. */
  watch(prefix: Key = '', options: Abortable = {}): Watch<V, K> {
    this.#check();
    checkOptions(options);
    const bytes = bytesOf(this.#context, prefix).slice();
    const range = { ...byteRange({ prefix: bytes }, this.#context.text), prefix: bytes };
    const { keyOf, codec, backend } = this.#context;
    const ready = this.#watches.isEmpty || !this.#watching ? backend.call('watch', true) : this.#watching;
    this.#watching = Promise.resolve(ready);
    const watch: Watch<V, K> = new Watch<V, K>(
      { keyOf, decode: (value) => decodePart(codec, value) },
      range,
      this.#watching,
      () => {
        this.#unwatch(watch);
      },
      options,
    );
    if (!options.signal?.aborted) this.#watches.add(watch as Watch<unknown, unknown>);
    return watch;
  }

  #watching: Promise<void> | undefined;

  #unwatch(watch: Watch<V, K>): void {
    this.#watches.delete(watch as Watch<unknown, unknown>);
    if (!this.#watches.isEmpty || this.#isClosed) return;
    this.#watching = undefined;
    Promise.resolve(this.#context.backend.call('watch', false)).catch(() => {});
  }

  /** Counts the keys in a range, or in the whole store. This scans the range. */
  async size(range: Key | (KeyRange & Abortable) = {}): Promise<number> {
    const given = rangeIn(range, ['signal']);
    const { start, end } = byteRange(given, this.#context.text);
    return this.#call({ signal: given.signal }, 'count', start, end);
  }

  /** Returns storage engine statistics. */
  async stats(options?: Abortable): Promise<Stats> {
    return this.#call(options, 'stats');
  }

  /** Returns which writes the store currently accepts. A full store returns to `'read-write'` once space is freed. */
  async access(options?: Abortable): Promise<Access> {
    return (await this.stats(options)).access;
  }

  /** Reads a key and reports which layers of the engine the read consulted. */
  async explain(key: Key, options?: Abortable): Promise<Explanation> {
    return this.#call(options, 'explain', bytesOf(this.#context, key));
  }

  /** Fsyncs all acknowledged writes, so that they survive a power failure. */
  async sync(options?: Abortable): Promise<void> {
    return this.#call(options, 'sync');
  }

  /**
   * Requests persistent storage, so that the browser does not evict this site's data when space runs low or the site
   * goes unused. The browser may prompt the user.
   *
   * @returns Whether the data is protected from eviction. Always `true` for files in Node and `false` for memory.
   */
  async persist(): Promise<boolean> {
    this.#check();
    return this.#persist();
  }

  /** Exports the store as an RDB snapshot, in chunks. Each key becomes a Redis string holding the encoded value. */
  export(options: Abortable = {}): Export {
    this.#check();
    checkOptions(options);
    return new Export(this.#context.backend, this.#context.newHandle, options);
  }

  /**
   * Imports the string keys of an RDB snapshot, overwriting existing keys with the same names.
   *
   * The whole file is buffered in memory and verified before anything is written. The writes are not atomic: a failure
   * at that stage can leave some of the keys imported.
   */
  async import(source: ImportSource, options: Abortable = {}): Promise<ImportResult> {
    this.#check(options);
    await this.#inTurn.idle();
    return importFrom(this.#context.backend, this.#context.newHandle(), source, options);
  }

  /**
   * Waits for pending writes, then closes the store. Later calls fail with `closed`.
   *
   * @throws {TrilithError} `unknown` if there is no progress for `closeTimeoutMs`; the store is still released
   */
  close(): Promise<void> {
    this.#isClosed = true;
    this.#closing ??= this.#end();
    return this.#closing;
  }

  /**
   * Closes the store and deletes its data.
   *
   * @throws {TrilithError} `locked` if the store is also open elsewhere; this handle is closed but nothing is deleted
   */
  async destroy(options?: Abortable): Promise<void> {
    checkOptions(options);
    options?.signal?.throwIfAborted();
    // What could not be saved is about to be deleted anyway.
    const closed = this.close().catch(() => {});
    // Only once, unless it fails: a newer store may have the name by now.
    this.#destroying ??= closed.then(() => this.#destroyUnlessLost()).catch((error: unknown) => {
      this.#destroying = undefined;
      throw error;
    });
    return unlessAborted(options?.signal, this.#destroying);
  }

  /** After a loss, whatever has the store's name belongs to its successor. */
  async #destroyUnlessLost(): Promise<void> {
    if (!this.#loss) return this.#destroy();
    if (this.#loss.reason === 'takeover') throw this.#loss;
  }

  async #end(): Promise<void> {
    const { backend } = this.#context;
    try {
      await closeOrTerminate(this.#inTurn.idle().then(() => backend.close()), backend, this.#closeTimeoutMs);
    } catch (error) {
      // Nothing is left to save, and the caller needs to get on to reopening the store.
      if (!isStorageLoss(error)) throw error;
      this.#loss = error;
    } finally {
      this.#watches.finish();
    }
  }

  /** Calls `close()`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  #check(options?: Abortable, known?: readonly string[]): void {
    if (this.#isClosed) throw new TrilithError('closed', 'the store is closed');
    checkOptions(options, known);
    options?.signal?.throwIfAborted();
  }

  #call<M extends Method>(options: Abortable | undefined, method: M, ...args: Args<M>): MaybePromise<Answer<M>> {
    this.#check(options);
    return unlessAborted(options?.signal, this.#context.backend.call(method, ...args));
  }

  #changeOf(step: BatchStep<V>): Coming {
    const known = STEP_PROPERTIES.get((step as BatchStep<V> | undefined)?.type);
    if (!known) throw new TrilithError('invalid', 'batch operation: type must be "put", "delete" or "clear"');
    checkProperties(step, known, 'batch operation');
    if (step.type === 'put') {
      const key = bytesOf(this.#context, step.key);
      return { type: 'put', key, value: this.#context.codec.encode(step.value), ttlMs: step.ttl };
    }
    if (step.type === 'delete') return { type: 'delete', key: bytesOf(this.#context, step.key) };
    return this.#clearing(step);
  }

  #clearing(range: KeyRange): Coming {
    const { start, end } = byteRange(range, this.#context.text);
    return { type: 'clear', start: start ?? new Uint8Array(), end };
  }

  #write(changes: readonly Coming[], signal: AbortSignal | undefined): MaybePromise<void> {
    const frees = changes.every(({ type }) => type !== 'put');
    const done = this.#inTurn.run(changes, (ready) => this.#context.backend.write(encodeChanges(ready), frees));
    return unlessAborted(signal, done);
  }
}
