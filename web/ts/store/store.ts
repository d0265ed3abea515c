// The store as a program uses it: keys are strings or bytes, values what the codec makes of them.
import type { Answer, Args, Handle, ImportResult, MaybePromise, Method, Stats } from '../engine/calls.js';
import type { Access, Explanation } from '../wasm/types.js';
import { unlessAborted, type Abortable } from './abort.js';
import { checkOptions, checkProperties, listOf } from './arguments.js';
import { closeOrTerminate } from './closing.js';
import { decodePart, type Key, type StoreCodec, type Text } from './codec.js';
import { TrilithError } from './errors.js';
import { decodeValues, encodeChanges, encodeKeys, type Put } from './flat.js';
import type { Gathered } from './gather.js';
import { InTurn, type Coming } from './in-turn.js';
import { byteRange, RANGE_PROPERTIES, rangeIn, type KeyRange } from './range.js';
import { bytesOf, type Context } from './reader.js';
import { scanEntries, scanKeys, scanValues, type Entry, type ScanOptions } from './scan.js';
import { Snapshot } from './snapshot.js';
import { Export, importFrom, type ImportSource } from './transfer.js';
import { Watch, type Watches } from './watch.js';

export interface PutOptions extends Abortable {
  /** The key goes after so many milliseconds. */
  ttl?: number | undefined;
}

/** A step of a batch. */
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

/** Where a store's engine runs. */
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
 * A store that is open. Writes take effect in the order in which they are issued, awaited or not. A read sees every write
 * that was fulfilled before it was issued; one that is under way may be seen or not.
 */
export class Store<V, K = string> implements AsyncDisposable {
  /** Whether its engine runs in a worker of its own or in this realm. */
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

  /** @internal */
  constructor({ backend, codec, text, keyOf, watches, place, closeTimeoutMs, persist, destroy }: StoreParts<V, K>) {
    this.#context = { backend, codec, text, keyOf, newHandle: () => (this.#lastHandle += 1) };
    this.#watches = watches;
    this.#persist = persist;
    this.#destroy = destroy;
    this.#closeTimeoutMs = closeTimeoutMs;
    this.place = place;
  }

  /** The value of a key; `undefined` if it is not there. */
  async get(key: Key, options?: Abortable): Promise<V | undefined> {
    this.#check(options);
    const work = this.#context.backend.get(bytesOf(this.#context, key));
    const bytes = work instanceof Promise ? await unlessAborted(options?.signal, work) : work;
    return bytes && this.#context.codec.decode(bytes);
  }

  /** The values of many keys, in their order. */
  async getMany(keys: Iterable<Key>, options?: Abortable): Promise<(V | undefined)[]> {
    const flat = encodeKeys(listOf(keys, 'the keys', (key) => bytesOf(this.#context, key)));
    const values = decodeValues(await this.#call(options, 'getMany', flat));
    return values.map((bytes) => bytes && decodePart(this.#context.codec, bytes));
  }

  /** Whether a key is there. */
  async has(key: Key, options?: Abortable): Promise<boolean> {
    return this.#call(options, 'has', bytesOf(this.#context, key));
  }

  /** When a key goes, in milliseconds since the Unix epoch: 0 for never, `undefined` if it is not there. */
  async deadline(key: Key, options?: Abortable): Promise<number | undefined> {
    return this.#call(options, 'deadline', bytesOf(this.#context, key));
  }

  /** Sets a key. Fulfilled when the write is as durable as the store was opened for. */
  async put(key: Key, value: V, options?: PutOptions): Promise<void> {
    this.#check(options, PUT_OPTIONS);
    const { codec } = this.#context;
    const change: Coming = { type: 'put', key: bytesOf(this.#context, key), value: codec.encode(value), ttlMs: options?.ttl };
    return this.#write([change], options?.signal);
  }

  /** Removes a key, if it is there. */
  async delete(key: Key, options?: Abortable): Promise<void> {
    this.#check(options);
    return this.#write([{ type: 'delete', key: bytesOf(this.#context, key) }], options?.signal);
  }

  /** Does all of it or nothing, also through a crash. Later steps on a key win. */
  async batch(steps: Iterable<BatchStep<V>>, options?: Abortable): Promise<void> {
    this.#check(options);
    const changes = listOf(steps, 'the steps', (step) => this.#changeOf(step));
    if (changes.length > 0) await this.#write(changes, options?.signal);
  }

  /** Removes all keys of a range, or with a prefix; without an argument, all keys. */
  async clear(range: Key | (KeyRange & Abortable) = {}, options?: Abortable): Promise<void> {
    const given = rangeIn(range, ['signal']);
    checkOptions(options);
    const signal = options?.signal ?? given.signal;
    this.#check({ signal });
    return this.#write([this.#clearing(given)], signal);
  }

  /**
   * Sets a key to `value` (`undefined`: removes it) if its value is `expected` (`undefined`: if it is not there), and tells
   * whether it was so. Values are compared as bytes: an object whose properties come in another order is another value.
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

  /** Entries in the order of their keys' bytes, as they were when this was called. */
  scan(options: Key | ScanOptions = {}): AsyncIterableIterator<Entry<V, K>> {
    this.#check();
    return scanEntries(this.#context, options);
  }

  /** The same, keys only. */
  keys(options: Key | ScanOptions = {}): AsyncIterableIterator<K> {
    this.#check();
    return scanKeys(this.#context, options);
  }

  /** The same, values only. */
  values(options: Key | ScanOptions = {}): AsyncIterableIterator<V> {
    this.#check();
    return scanValues(this.#context, options);
  }

  [Symbol.asyncIterator](): AsyncIterableIterator<Entry<V, K>> {
    return this.scan();
  }

  /** The store as it is now. To be closed, as it keeps what it shows. */
  async snapshot(options?: Abortable): Promise<Snapshot<V, K>> {
    const handle = this.#context.newHandle();
    await this.#call(options, 'snapshot', handle);
    return new Snapshot(this.#context, handle);
  }

  /** Changes of keys that begin with `prefix`, whoever makes them, from now on. */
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

  /** How many keys there are in a range; in all where none is said. Walks over them. */
  async size(range: Key | (KeyRange & Abortable) = {}): Promise<number> {
    const given = rangeIn(range, ['signal']);
    const { start, end } = byteRange(given, this.#context.text);
    return this.#call({ signal: given.signal }, 'count', start, end);
  }

  /** Numbers about the store. */
  async stats(options?: Abortable): Promise<Stats> {
    return this.#call(options, 'stats');
  }

  /** What the store takes at present. Where it is not all writes, it comes back to that by itself once there is room. */
  async access(options?: Abortable): Promise<Access> {
    return (await this.stats(options)).access;
  }

  /** Reads a key and tells which way the read took. */
  async explain(key: Key, options?: Abortable): Promise<Explanation> {
    return this.#call(options, 'explain', bytesOf(this.#context, key));
  }

  /** What was acknowledged so far survives a loss of power from here on. */
  async sync(options?: Abortable): Promise<void> {
    return this.#call(options, 'sync');
  }

  /**
   * Asks the browser to keep what this site stores when room is short, which it may ask the user about. Whether it does:
   * if not, it may delete the store of a site that is not used for long. Files in Node are kept, memory is not.
   */
  async persist(): Promise<boolean> {
    this.#check();
    return this.#persist();
  }

  /** The store as an RDB file, in pieces. */
  export(options: Abortable = {}): Export {
    this.#check();
    checkOptions(options);
    return new Export(this.#context.backend, this.#context.newHandle, options);
  }

  /** Writes what is in an RDB file over what is in the store. Nothing is written before all of it was read and checked. */
  async import(source: ImportSource, options: Abortable = {}): Promise<ImportResult> {
    this.#check(options);
    await this.#inTurn.idle();
    return importFrom(this.#context.backend, this.#context.newHandle(), source, options);
  }

  /**
   * Ends the store in good order: what was issued is done first. Calls from now on reject with `closed`.
   *
   * @throws {TrilithError} `unknown` if it makes no progress for `closeTimeoutMs`: the store is released all the same
   */
  close(): Promise<void> {
    this.#isClosed = true;
    this.#closing ??= this.#end();
    return this.#closing;
  }

  /**
   * Closes the store and deletes it from its storage.
   *
   * @throws {TrilithError} `locked` if it is open elsewhere too: then it is only closed here
   */
  async destroy(options?: Abortable): Promise<void> {
    checkOptions(options);
    options?.signal?.throwIfAborted();
    // What could not be saved is about to be deleted anyway.
    const closed = this.close().catch(() => {});
    // Only once, unless it fails: a newer store may have the name by now.
    this.#destroying ??= closed.then(this.#destroy).catch((error: unknown) => {
      this.#destroying = undefined;
      throw error;
    });
    return unlessAborted(options?.signal, this.#destroying);
  }

  async #end(): Promise<void> {
    const { backend } = this.#context;
    try {
      await closeOrTerminate(this.#inTurn.idle().then(() => backend.close()), backend, this.#closeTimeoutMs);
    } finally {
      this.#watches.finish();
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  #check(options?: Abortable, known?: readonly string[]): void {
    if (this.#isClosed) throw new TrilithError('closed', 'the store was closed');
    checkOptions(options, known);
    options?.signal?.throwIfAborted();
  }

  #call<M extends Method>(options: Abortable | undefined, method: M, ...args: Args<M>): MaybePromise<Answer<M>> {
    this.#check(options);
    return unlessAborted(options?.signal, this.#context.backend.call(method, ...args));
  }

  #changeOf(step: BatchStep<V>): Coming {
    const known = STEP_PROPERTIES.get((step as BatchStep<V> | undefined)?.type);
    if (!known) throw new TrilithError('invalid', 'a step of a batch is of type "put", "delete" or "clear"');
    checkProperties(step, known, 'a step of the batch');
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
