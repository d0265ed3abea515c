// What `open` is told.
import type { WasmSource } from '../engine/module.js';
import type { WebWorker } from '../platform/globals.js';
import type { Abortable } from './abort.js';
import type { Codec, CodecName } from './codec.js';
import type { KeyForm } from './reader.js';

/**
 * When writes are fsynced. In every mode an acknowledged write survives a crash of the tab or process.
 *
 * - `'always'`: before the write is acknowledged. It survives a power failure, except in OPFS, where recently created
 *   files can be lost.
 * - `'everysec'`: once per second. A power failure can lose the last second of writes.
 * - `'no'`: when the browser or operating system decides.
 */
export type Durability = 'always' | 'everysec' | 'no';

/** A storage backend: `'indexeddb'` or `'opfs'` in browsers, `'files'` in Node, `'memory'` in both. */
export type StorageName = 'indexeddb' | 'opfs' | 'files' | 'memory';

/** Options for `open` and `destroy`. Unknown options are rejected with `invalid`. */
export interface OpenOptions<V, F extends KeyForm = 'string'> extends Abortable {
  /**
   * The storage backend. Defaults to `'files'` in Node, `'indexeddb'` in browsers, and `'memory'` where neither
   * exists. `'opfs'` (the origin private file system) works only in a dedicated worker.
   */
  storage?: StorageName | undefined;
  /** The codec for values: a built-in one or your own. Defaults to `'json'`. */
  values?: CodecName | Codec<V> | undefined;
  /** The type of returned keys. Defaults to `'string'`. Methods always accept both strings and bytes. */
  keys?: F | undefined;
  /** When writes are fsynced. Defaults to `'everysec'`. */
  durability?: Durability | undefined;
  /**
   * Whether to run the engine in a Web Worker, or a function that creates a worker running `trilith/worker`. Defaults
   * to `true` for persistent stores in browsers. If the worker cannot start, the engine runs in the calling thread and
   * `onNotice` is called. The function is called again when a frozen page resumes.
   */
  worker?: boolean | (() => WebWorker) | undefined;
  /**
   * Whether the store can be open several times at once. In IndexedDB and OPFS, tabs and workers share it, and the
   * default is `true`. In Node, the callers in one thread share it, and the default is `false`.
   */
  shared?: boolean | undefined;
  /** Where to load the WebAssembly module from. Defaults to the file shipped with this package. */
  wasm?: WasmSource | undefined;
  /** The engine's memory budget in bytes. Defaults to 32 MiB. Values below 1 MiB are raised to 1 MiB. */
  memoryBytes?: number | undefined;
  /** The size in bytes at which a memtable is flushed to an SSTable. By default it is derived from `memoryBytes`. */
  memtableBytes?: number | undefined;
  /** Values of at least this many bytes go to separate files, so compaction does not copy them. Defaults to 4096. */
  largeValueBytes?: number | undefined;
  /** How long `open` waits for the worker or IndexedDB, and any call for an unresponsive owning tab, in milliseconds. Defaults to 10,000. */
  openTimeoutMs?: number | undefined;
  /** How long `close()` waits without progress before it closes forcibly, in milliseconds. Defaults to 30,000. */
  closeTimeoutMs?: number | undefined;
  /** Receives warnings, such as a worker that failed to start. Defaults to `console.warn`. */
  onNotice?: ((notice: string) => void) | undefined;
}

/** The names of all options, so that a misspelt one is rejected. */
export const OPEN_OPTIONS: readonly (keyof OpenOptions<unknown>)[] = [
  'storage', 'values', 'keys', 'durability', 'worker', 'shared', 'wasm',
  'memoryBytes', 'memtableBytes', 'largeValueBytes', 'openTimeoutMs', 'closeTimeoutMs', 'onNotice', 'signal',
];

/** What of the options goes to where the engine runs: data that can be sent. */
export interface EngineSettings {
  name: string;
  storage: StorageName;
  durability: Durability;
  /** Between tabs and workers. */
  shared: boolean;
  sharedInProcess: boolean;
  wasm: WasmSource | undefined;
  memoryBytes: number | undefined;
  memtableBytes: number | undefined;
  largeValueBytes: number | undefined;
  openTimeoutMs: number;
  /** For a tab that takes over a shared store: the identity of the storage that the previous owner had. */
  identity?: string | undefined;
}
