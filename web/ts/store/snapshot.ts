// A store as it was, to be read from until it is closed.
import type { Handle } from '../engine/calls.js';
import { unlessAborted, type Abortable } from './abort.js';
import { checkOptions } from './arguments.js';
import type { Key } from './codec.js';
import { Opaque } from './opaque.js';
import { bytesOf, type Context } from './reader.js';
import { release, scanEntries, scanKeys, scanValues, type Entry, type ScanOptions } from './scan.js';

/** A read-only, point-in-time view of a store. It pins memory and files until it is closed. */
export class Snapshot<V, K = string> extends Opaque implements AsyncDisposable {
  readonly #context: Context<V, K>;
  readonly #handle: Handle;

  /** @internal */
  constructor(context: Context<V, K>, handle: Handle) {
    super();
    this.#context = context;
    this.#handle = handle;
  }

  /** Returns the value of a key in the snapshot, or `undefined` if the key did not exist. */
  async get(key: Key, options?: Abortable): Promise<V | undefined> {
    checkOptions(options);
    const signal = options?.signal;
    signal?.throwIfAborted();
    const work = this.#context.backend.call('get', bytesOf(this.#context, key), this.#handle);
    const bytes = await unlessAborted(signal, work);
    return bytes && this.#context.codec.decode(bytes);
  }

  /** Iterates over the entries in a range, in bytewise key order. A string or `Uint8Array` is a prefix. */
  scan(options: Key | ScanOptions = {}): AsyncIterableIterator<Entry<V, K>> {
    return scanEntries(this.#context, options, this.#handle);
  }

  /** Like `scan()`, but yields only keys. */
  keys(options: Key | ScanOptions = {}): AsyncIterableIterator<K> {
    return scanKeys(this.#context, options, this.#handle);
  }

  /** Like `scan()`, but yields only values. */
  values(options: Key | ScanOptions = {}): AsyncIterableIterator<V> {
    return scanValues(this.#context, options, this.#handle);
  }

  /** Releases the snapshot. Scans that have already started are not affected. */
  close(): void {
    release(this.#context.backend, this.#handle);
  }

  /** Calls `close()`. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
    await Promise.resolve();
  }
}
