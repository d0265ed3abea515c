// What differs between a browser and Node. Nothing of it is touched before a store is opened.
import type { FileHost } from '../wasm/types.js';
import type { EngineSettings, StorageName } from '../store/options.js';
import type { Backend, Listener } from '../engine/calls.js';
import type { Engine } from '../engine/engine.js';
import type { ModuleLoader } from '../engine/module.js';
import type { Ownership } from '../engine/ownership.js';
import type { WebWorker } from './globals.js';

export interface Platform extends ModuleLoader {
  /** Where a store lies if nothing is said. */
  defaultStorage(): StorageName;
  /** Whether this storage is kept, and can be reached from here. */
  readonly storages: readonly StorageName[];
  /** Keeps the files of a store, for the storages that are files. */
  files(settings: EngineSettings, ownership: Ownership): FileHost;
  /** A name for the same store that does not depend on the working directory. */
  resolve(name: string): string;
  /** A worker that runs stores; none where there are no workers. */
  worker: (() => WebWorker) | undefined;
  /** Shares an engine with the other stores of its name in this process. Node only. */
  shareStore?(settings: EngineSettings, openEngine: () => Promise<Engine>, listener: Listener): Promise<Backend>;
}

/** What `open` and `destroy` need besides. Workers do not, and are smaller without it. */
export interface StorePlatform extends Platform {
  /** Deletes a store from a storage other than memory, unless it is open. */
  destroy(settings: EngineSettings): Promise<void>;
  /** Requests protection from eviction, and returns whether the data has it. */
  persist(): Promise<boolean>;
}
