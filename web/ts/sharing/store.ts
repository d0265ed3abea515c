// Stores that share one engine within a process. Each has its own session, and so its own scans, snapshots and watches.
import type { Answer, Args, Backend, Listener, MaybePromise, Method } from '../engine/calls.js';
import type { Engine } from '../engine/engine.js';
import { Session } from '../engine/session.js';
import type { TrilithError } from '../store/errors.js';
import type { Durability, EngineSettings } from '../store/options.js';
import { sharedNameOf } from './name.js';
import { Reference, type Resource } from './registry.js';

/** The registered resource. Other copies of the package use only its methods. */
class SharedEngine implements Resource {
  readonly #engine: Engine;
  readonly #durability: Durability;

  constructor(engine: Engine, durability: Durability) {
    this.#engine = engine;
    this.#durability = durability;
  }

  /** Closing the session leaves the engine open. It rejects if the storage was lost, as closing the engine does. */
  connect(listener: Listener, durability: Durability): Backend {
    const { ownership } = this.#engine;
    const onClose = async (): Promise<void> => {
      await ownership.confirm();
      if (ownership.error) throw ownership.error;
    };
    // An engine that never syncs by itself would not keep the promise of `everysec` either.
    const syncs = durability !== this.#durability && (durability === 'always' || this.#durability === 'no');
    return new Session(this.#engine, { syncs, listener, onClose });
  }

  async isUsable(): Promise<boolean> {
    return (await this.#engine.ownership.verify()) && !this.#engine.isBroken;
  }

  close(): Promise<void> {
    return this.#engine.close();
  }

  terminate(error: TrilithError): void {
    this.#engine.terminate(error);
  }
}

/** One store's use of a shared engine. The last to close also closes the engine. */
export class SharedStoreBackend implements Backend {
  readonly isHere = true;
  readonly #reference: Reference<SharedEngine>;
  readonly #session: Backend;
  /** The calls without a result, each with the function that rejects it. */
  readonly #pending = new Map<Promise<unknown>, (error: TrilithError) => void>();

  private constructor(reference: Reference<SharedEngine>, session: Backend) {
    this.#reference = reference;
    this.#session = session;
  }

  static async open(settings: EngineSettings, openEngine: () => Promise<Engine>, listener: Listener): Promise<Backend> {
    const { durability } = settings;
    const reference = await Reference.acquire(`store ${sharedNameOf(settings)}`, async () => new SharedEngine(await openEngine(), durability));
    return new SharedStoreBackend(reference, reference.resource.connect(listener, durability));
  }

  call<M extends Method>(method: M, ...args: Args<M>): MaybePromise<Answer<M>> {
    const result = this.#session.call(method, ...args);
    if (!(result instanceof Promise)) return result;
    return new Promise((resolve, reject) => {
      this.#pending.set(result, reject);
      result.then(resolve, reject).finally(() => this.#pending.delete(result));
    });
  }

  async close(): Promise<void> {
    try {
      await Promise.allSettled(this.#pending.keys());
      await this.#session.close();
    } finally {
      await this.#reference.release();
    }
  }

  terminate(error: TrilithError): void {
    for (const reject of this.#pending.values()) reject(error);
    if (this.#reference.isLast) this.#reference.resource.terminate(error);
    this.#reference.release().catch(() => {});
  }
}
