// Opens stores: chooses where the engine runs, and puts the layers on each other.
//
//     Store (keys, values)  ->  Gathered (calls of one turn)  ->  a Backend:
//       Session              the engine in this realm
//       SharedStoreBackend   the same, shared with other stores of this process
//       RemoteBackend        the engine in a worker
//       TabsBackend          in whichever tab or worker owns the store
//       ResumableBackend     one of the last two, released while the page is frozen
import type { Backend } from './engine/calls.js';
import { Engine } from './engine/engine.js';
import { moduleOf } from './engine/module.js';
import { Ownership } from './engine/ownership.js';
import { ownSession } from './engine/session.js';
import { settingsOf, storeOptionsOf } from './engine/settings.js';
import type { Platform, StorePlatform } from './platform/platform.js';
import { inWorker } from './remote/in-worker.js';
import { forWorker } from './remote/start-worker.js';
import { unlessAborted } from './store/abort.js';
import { codecOf, Text } from './store/codec.js';
import { TrilithError } from './store/errors.js';
import { Gathered } from './store/gather.js';
import type { EngineSettings, OpenOptions } from './store/options.js';
import type { KeyForm } from './store/reader.js';
import { Store, type Place } from './store/store.js';
import { Watches } from './store/watch.js';
import { canShare } from './tabs/election.js';
import { isPage } from './tabs/lifecycle.js';
import { ResumableBackend } from './tabs/resumable.js';
import { TabsBackend } from './tabs/tabs.js';

const CLOSE_TIMEOUT_MS = 30_000;
/** The browser takes its time to let go of what a dead worker held. Who owns a shared store knows that nobody else is left;
 *  others are told soon that it is taken. */
const PATIENCE_MS = { shared: 5_000, opfs: 500, insecure: 1_000, other: 0 };

const patienceOf = ({ shared, storage }: EngineSettings): number => {
  if (storage === 'indexeddb' && !canShare()) return PATIENCE_MS.insecure;
  return PATIENCE_MS[shared ? 'shared' : storage === 'opfs' ? 'opfs' : 'other'];
};

/** The type of returned keys for a given `keys` option. */
export type KeyOf<F extends KeyForm> = F extends 'bytes' ? Uint8Array : string;
type AnyOptions = OpenOptions<unknown, KeyForm>;

/** The type of `open`. */
export interface Open {
  /**
   * Opens a store of `Uint8Array` values, creating it if it does not exist.
   *
   * @param name The name of the store. In Node, the path of its data directory.
   * @throws {TrilithError} `locked` if the store is open elsewhere and cannot be shared; also `invalid`, `newer`,
   *   `failed`, `corrupt` or `missing`
   */
  <V extends Uint8Array = Uint8Array, F extends KeyForm = 'string'>(
    name: string,
    options: OpenOptions<V, F> & { values: 'bytes' },
  ): Promise<Store<V, KeyOf<F>>>;
  /**
   * Opens a store, creating it if it does not exist. By default it accepts the value types that structured clone
   * supports; see the `values` option. `V` is not checked at run time.
   *
   * @param name The name of the store. In Node, the path of its data directory.
   * @throws {TrilithError} `locked` if the store is open elsewhere and cannot be shared; also `invalid`, `newer`,
   *   `failed`, `corrupt` or `missing`
   */
  <V = unknown, F extends KeyForm = 'string'>(name: string, options?: OpenOptions<V, F>): Promise<Store<V, KeyOf<F>>>;
}

/** The type of `destroy`. */
export interface Destroy {
  /**
   * Deletes a store, even a corrupt one. Does nothing if the store does not exist.
   *
   * @param options The options of `open`. `storage` selects the backend to delete from.
   * @throws {TrilithError} `locked` if the store is open anywhere; also `invalid` or `failed`
   */
  <V = unknown, F extends KeyForm = 'string'>(name: string, options?: OpenOptions<V, F>): Promise<void>;
}

/** The engine of a store, in this realm. */
export const openEngine = async (platform: Platform, settings: EngineSettings): Promise<Engine> => {
  const ownership = new Ownership(settings.identity);
  return Engine.open({
    module: await moduleOf(settings.wasm, platform),
    storeOptions: (releases) => storeOptionsOf(platform, settings, ownership, releases),
    ownership,
    isKept: settings.storage !== 'memory',
    patienceMs: patienceOf(settings),
  });
};

/** The store in this realm, or in the tab that owns it. What the worker runs as well. */
export const openHere = async (platform: Platform, settings: EngineSettings, watches: Listening, signal?: AbortSignal): Promise<Backend> => {
  const engine = (identity?: string): Promise<Engine> => openEngine(platform, { ...settings, identity });
  if (settings.shared && canShare()) return TabsBackend.open(settings, engine, watches, signal);
  if (settings.sharedInProcess && platform.shareStore) return platform.shareStore(settings, engine, watches);
  return ownSession(await engine(), watches);
};

type Listening = Parameters<typeof ownSession>[1];

export const opener =
  (platform: StorePlatform): Open =>
  async <V, F extends KeyForm>(name: string, options: OpenOptions<V, F> = {}): Promise<Store<V, KeyOf<F>>> => {
    const settings = settingsOf(platform, name, options as AnyOptions);
    const { signal, keys = 'string', closeTimeoutMs = CLOSE_TIMEOUT_MS } = options;
    if (!(closeTimeoutMs > 0)) throw new TrilithError('invalid', `closeTimeoutMs must be greater than 0, got ${closeTimeoutMs}`);
    signal?.throwIfAborted();
    const destroy = destructionOf(platform, settings);
    const text = new Text();
    const codec = codecOf<V>(options.values ?? 'json', text);
    const watches = new Watches();
    const { backend, place } = await placed(platform, settings, options as AnyOptions, watches).catch((error: unknown) => {
      throw TrilithError.from(error);
    });
    if (signal?.aborted) {
      await backend.close();
      signal.throwIfAborted();
    }
    const keyOf = (bytes: Uint8Array) => (keys === 'bytes' ? bytes.slice() : text.decode(bytes, 'key')) as KeyOf<F>;
    const gathered = new Gathered(backend);
    const persist = (): Promise<boolean> => (settings.storage === 'memory' ? Promise.resolve(false) : platform.persist());
    return new Store<V, KeyOf<F>>({ backend: gathered, codec, text, keyOf, watches, place, closeTimeoutMs, persist, destroy });
  };

/** What deletes the store that the settings name now: the working directory may change later. */
const destructionOf = (platform: StorePlatform, settings: EngineSettings): (() => Promise<void>) => {
  const name = platform.resolve(settings.name);
  return async () => {
    try {
      if (settings.storage !== 'memory') await platform.destroy({ ...settings, name });
    } catch (error) {
      throw TrilithError.from(error);
    }
  };
};

export const destroyer =
  (platform: StorePlatform): Destroy =>
  async <V, F extends KeyForm>(name: string, options: OpenOptions<V, F> = {}): Promise<void> => {
    const destroy = destructionOf(platform, settingsOf(platform, name, options as AnyOptions));
    options.signal?.throwIfAborted();
    return unlessAborted(options.signal, destroy());
  };

/** The backend, in a worker if there is one to be had. */
const placed = async (
  platform: Platform,
  settings: EngineSettings,
  options: AnyOptions,
  watches: Watches,
): Promise<{ backend: Backend; place: Place }> => {
  const wish = options.worker ?? settings.storage !== 'memory';
  const start = typeof wish === 'function' ? wish : wish ? platform.worker : undefined;
  const resolved = start ? forWorker(settings) : settings;
  const onFailure = (why: string): void => {
    const notice = `trilith: cannot start a worker (${why}); store "${settings.name}" runs in the page instead`;
    (options.onNotice ?? console.warn)(notice);
  };
  let place: Place = 'here';
  const connect = async (signal?: AbortSignal): Promise<Backend> => {
    const backend = start && (await inWorker(start, resolved, watches, onFailure, signal));
    place = backend ? 'worker' : 'here';
    return backend ?? openHere(platform, resolved, watches, signal);
  };
  const backend = await (settings.shared && canShare() && isPage() ? ResumableBackend.open(connect, watches) : connect());
  return { backend, place };
};
