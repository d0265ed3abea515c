// The store in this realm: an instance of the module with a store that is open in it. When the instance panics it is
// rebuilt from the module and from what was written; what was under way then is rejected, as it is never answered.
// When its storage is lost, it stops for good.
import type { WasmMemory, WasmModule } from '../platform/globals.js';
import { elapsedMs, queueMicrotask, sleep } from '../platform/timers.js';
import type { Store, StoreOptions } from '../wasm/types.js';
import { makeInstance, type Instance } from '../wasm/instance.js';
import { TrilithError } from '../store/errors.js';
import type { Listener, MaybePromise } from './calls.js';
import { instantiate, type Loaded } from './instance.js';
import type { Ownership } from './ownership.js';

export interface EngineOptions {
  module: WasmModule;
  /** What the store is opened with: made anew each time, as a host is good for one instance. */
  storeOptions: (releases: (() => void)[]) => Promise<StoreOptions>;
  ownership: Ownership;
  /** Whether what was written is there again when the store is opened again. */
  isKept: boolean;
  /** How long to wait, at first, for another who is about to let go of the store. */
  patienceMs: number;
}

interface Running {
  loaded: Loaded<Instance>;
  store: Store;
  releases: (() => void)[];
  /** Which instance it is, from 1. */
  generation: number;
}

type State =
  | { is: 'opening'; done: Promise<void> }
  | { is: 'open'; running: Running }
  | { is: 'broken'; error: TrilithError }
  | { is: 'closed' };

interface Waiting {
  isWrite: boolean;
  reject(error: TrilithError): void;
  /** Called when it has ended, however that was. */
  onEnd?(): void;
}

const RETRY_MS = 50;
/** What a dead instance held may take so long to be free. */
const REBUILD_PATIENCE_MS = 5_000;

/** Releases the storage without writing to it. */
const abandon = ({ store, releases }: Running): void => {
  try {
    store.abandon();
    // Stops its background tasks, which can no longer reach the storage.
    Promise.resolve(store.close()).catch(() => {});
  } catch {
    // It has panicked, or has failed to close at once.
  }
  for (const release of releases.splice(0)) release();
};

export class Engine {
  readonly ownership: Ownership;
  readonly #options: EngineOptions;
  #state: State = { is: 'closed' };
  #generation = 0;
  readonly #waiting = new Set<Waiting>();
  readonly #listeners = new Set<Listener>();
  #closing: Promise<void> | undefined;
  /** The instance that was running when it began to close. */
  #closed: Running | undefined;

  private constructor(options: EngineOptions) {
    this.#options = options;
    this.ownership = options.ownership;
    void this.ownership.lost.then((error) => { this.#onLost(error); });
  }

  /**
   * Opens the store.
   *
   * @throws {TrilithError} what opening fails with
   */
  static async open(options: EngineOptions): Promise<Engine> {
    const engine = new Engine(options);
    await engine.#begin(options.patienceMs);
    return engine;
  }

  /** Which instance it is that answers, from 1. What was held by one is not known to the next. */
  get generation(): number {
    return this.#generation;
  }

  /** Whether it has failed for good. */
  get isBroken(): boolean {
    return this.#state.is === 'broken';
  }

  /** The memory of the instance. */
  get memory(): WasmMemory | undefined {
    return this.#state.is === 'open' ? this.#state.running.loaded.memory : undefined;
  }

  #begin(patienceMs: number): Promise<void> {
    const done = this.#open(elapsedMs() + patienceMs);
    this.#state = { is: 'opening', done };
    // Whoever waits for it hears of it.
    done.catch(() => {});
    return done;
  }

  async #open(until: number): Promise<void> {
    for (;;) {
      try {
        const running = await this.#openOnce();
        if (this.#state.is === 'closed') {
          for (const release of running.releases) release();
          return;
        }
        this.#state = { is: 'open', running };
        if (this.#listeners.size > 0) this.#listen(running.store);
        return;
      } catch (error) {
        const failure = this.ownership.error ?? TrilithError.from(error);
        const isPassing = failure.code === 'locked' && failure.reason === undefined;
        if (!isPassing || elapsedMs() > until) {
          if (this.#state.is === 'opening') this.#state = { is: 'broken', error: failure };
          throw failure;
        }
      }
      await sleep(RETRY_MS);
    }
  }

  async #openOnce(): Promise<Running> {
    const generation = ++this.#generation;
    const releases: (() => void)[] = [];
    let panicked: (error: TrilithError) => void = () => {};
    const panic = new Promise<never>((_, reject) => (panicked = reject));
    panic.catch(() => {});
    const letGo = (): void => {
      for (const release of releases.splice(0)) release();
    };
    try {
      const loaded = await instantiate(makeInstance, this.#options.module, (message) => {
        panicked(new TrilithError('poisoned', `the engine panicked while opening the store (${message})`));
        // Not from within the panic.
        queueMicrotask(() => this.#onEnd(generation, message));
      });
      const store = await Promise.race([loaded.instance.Store.open(await this.#options.storeOptions(releases)), panic]);
      const running = { loaded, store, releases, generation };
      if (!this.ownership.error) return running;
      abandon(running);
      throw this.ownership.error;
    } catch (error) {
      letGo();
      throw error;
    }
  }

  /** The instance has panicked: what it held is let go of, and another takes its place. */
  #onEnd(generation: number, message: string): void {
    const what = `the engine panicked (${message})`;
    const errorOf = (isWrite: boolean): TrilithError => new TrilithError(isWrite ? 'unknown' : 'poisoned', what);
    // It was being closed, and will never report that it is.
    if (this.#state.is === 'closed') this.#rejectWaiting(errorOf);
    if (this.#state.is !== 'open' || this.#state.running.generation !== generation) return;
    const { releases } = this.#state.running;
    for (const release of releases) {
      try {
        release();
      } catch {
        // What cannot be let go of shows when the store is opened again.
      }
    }
    if (this.#options.isKept) void this.#begin(REBUILD_PATIENCE_MS).catch(() => {});
    else this.#state = { is: 'broken', error: new TrilithError('lost', `${what} and the in-memory store lost its data`) };
    this.#rejectWaiting(errorOf);
    for (const listener of this.#listeners) listener.missed();
  }

  #onLost(error: TrilithError): void {
    const running = this.#running;
    if (!running) return;
    if (this.#state.is === 'open') this.#state = { is: 'broken', error };
    abandon(running);
    this.#rejectWaiting((isWrite) => this.#failureOf(error, isWrite));
    this.tellMissed();
  }

  /** The instance that holds the storage, also while it closes. */
  get #running(): Running | undefined {
    return this.#state.is === 'open' ? this.#state.running : this.#closed;
  }

  /** The error for a call that had begun. The loss of the storage explains any other failure. */
  #failureOf(error: unknown, isWrite: boolean): TrilithError {
    const loss = this.ownership.error;
    if (!loss) return TrilithError.from(error);
    // The next owner may have the write.
    return isWrite && loss.reason !== 'deleted' ? new TrilithError('unknown', loss.message, { reason: loss.reason, cause: loss }) : loss;
  }

  #rejectWaiting(errorOf: (isWrite: boolean) => TrilithError): void {
    for (const waiting of [...this.#waiting]) {
      waiting.reject(errorOf(waiting.isWrite));
      this.#end(waiting);
    }
  }

  /** Calls into the store, or behind its opening if that is under way. */
  run<T>(isWrite: boolean, call: (store: Store, running: Running) => MaybePromise<T>): MaybePromise<T> {
    if (this.#state.is !== 'open' || !this.ownership.mustWait()) return this.#dispatch(isWrite, call);
    return this.#tracked(isWrite, new Promise<T>((resolve, reject) => {
      this.ownership.inOrder(() => {
        try {
          resolve(this.#dispatch(isWrite, call));
        } catch (error) {
          reject(TrilithError.from(error));
        }
      });
    }));
  }

  #dispatch<T>(isWrite: boolean, call: (store: Store, running: Running) => MaybePromise<T>): MaybePromise<T> {
    if (this.ownership.error) throw this.ownership.error;
    if (this.#state.is === 'open') return this.#now(isWrite, call, this.#state.running);
    if (this.#state.is === 'opening') return this.#state.done.then(() => this.run(isWrite, call));
    if (this.#state.is === 'broken') throw this.#state.error;
    throw new TrilithError('closed', 'the store is closed');
  }

  #now<T>(isWrite: boolean, call: (store: Store, running: Running) => MaybePromise<T>, running: Running): MaybePromise<T> {
    let result: MaybePromise<T>;
    try {
      result = call(running.store, running);
    } catch (error) {
      const failure = this.#failureOf(error, isWrite);
      // It panicked within this very call: nobody can tell how far a write had come.
      throw failure.code === 'poisoned' && isWrite ? failure.as('unknown') : failure;
    }
    if (result instanceof Promise) return this.#tracked(isWrite, result);
    return isWrite && this.ownership.isInDoubt ? this.#tracked(isWrite, Promise.resolve(result)) : result;
  }

  #tracked<T>(isWrite: boolean, result: Promise<T>): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      const waiting: Waiting = { isWrite, reject };
      this.#waiting.add(waiting);
      const succeed = (value: T): void => {
        this.#end(waiting);
        resolve(value);
      };
      const fail = (error: unknown): void => {
        this.#end(waiting);
        reject(this.#failureOf(error, isWrite));
      };
      const { ownership } = this;
      result.then((value) => {
        if (!isWrite || !ownership.isInDoubt) succeed(value);
        else ownership.whenCertain(() => { if (ownership.error) fail(ownership.error); else succeed(value); });
      }, fail);
    });
  }

  #end(waiting: Waiting): void {
    this.#waiting.delete(waiting);
    waiting.onEnd?.();
  }

  /** Tells of what is changed from now on. */
  listen(listener: Listener): void {
    this.#listeners.add(listener);
    if (this.#listeners.size === 1 && this.#state.is === 'open') this.#listen(this.#state.running.store);
  }

  unlisten(listener: Listener): void {
    if (!this.#listeners.delete(listener) || this.#listeners.size > 0 || this.#state.is !== 'open') return;
    try {
      this.#state.running.store.onChange(undefined);
    } catch {
      // It has panicked: nobody is told of anything.
    }
  }

  #listen(store: Store): void {
    store.onChange((operations: Uint8Array) => {
      for (const listener of this.#listeners) listener.changes([operations]);
    });
  }

  /** Changes were made that nobody was told of. */
  tellMissed(): void {
    for (const listener of this.#listeners) listener.missed();
  }

  /** Ends the store in good order: writes that are under way are done first. Rejects if the storage was lost. */
  close(): Promise<void> {
    this.#closing ??= this.#close().finally(async () => {
      if (!this.ownership.error) return;
      // The storage may still be releasing its files.
      await this.ownership.confirm();
      throw this.ownership.error;
    });
    return this.#closing;
  }

  async #close(): Promise<void> {
    if (this.ownership.mustWait()) await this.ownership.confirm();
    // Some may wait for room in memory; the store takes no more of them once it is being closed.
    const writes = [...this.#waiting].filter(({ isWrite }) => isWrite);
    if (writes.length > 0) {
      await Promise.all(writes.map((write) => new Promise<void>((resolve) => (write.onEnd = resolve))));
    }
    const state = this.#state;
    if (state.is === 'opening') await state.done.catch(() => {});
    if (this.#state.is !== 'open') {
      this.#state = { is: 'closed' };
      return;
    }
    const { running } = this.#state;
    this.#closed = running;
    this.#state = { is: 'closed' };
    this.#listeners.clear();
    try {
      await this.#now(true, (store) => store.close(), running);
    } finally {
      for (const release of running.releases.splice(0)) release();
    }
  }

  /** Releases the storage as if the process had ended. */
  terminate(error: TrilithError): void {
    const running = this.#running;
    this.#state = { is: 'closed' };
    if (running) abandon(running);
    this.#rejectWaiting(() => error);
  }
}
