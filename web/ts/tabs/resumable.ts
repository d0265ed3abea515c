// A page's access to a shared store. It ends as in a crash when the page freezes, so that another tab can take over, and is
// opened again when the page resumes. Calls wait in between.
import { HELD, WRITES, type Answer, type Args, type Backend, type Listener, type MaybePromise, type Method } from '../engine/calls.js';
import { TrilithError } from '../store/errors.js';
import { watchLifecycle } from './lifecycle.js';

/** Opens a backend. When `signal` aborts, the backend or its opening is terminated with the signal's reason. */
type Connect = (signal: AbortSignal) => Promise<Backend>;

export class ResumableBackend implements Backend {
  readonly #connect: Connect;
  readonly #listener: Listener;
  readonly #ended = new AbortController();
  readonly #frozen = new TrilithError('unknown', 'the page was frozen during the write');
  /** Set while a backend is open or being opened. */
  #connection: AbortController | undefined;
  #backend: Backend | undefined;
  readonly #waiting: { run(backend: Backend): void; reject(error: unknown): void }[] = [];
  #isFrozen = false;
  #isWatching = false;

  private constructor(connect: Connect, listener: Listener) {
    this.#connect = connect;
    this.#listener = listener;
    const suspend = (): void => {
      this.#isFrozen = true;
      this.#disconnect(this.#frozen);
    };
    const resume = (): void => {
      this.#isFrozen = false;
      void this.#reconnect();
    };
    watchLifecycle(suspend, resume, this.#ended.signal);
  }

  /** @throws {TrilithError} what `connect` fails with */
  static async open(connect: Connect, listener: Listener): Promise<Backend> {
    const backend = new ResumableBackend(connect, listener);
    try {
      return await backend.#whenConnected(() => backend);
    } catch (error) {
      backend.#ended.abort();
      throw error;
    }
  }

  #disconnect(error: TrilithError): void {
    this.#connection?.abort(error);
    this.#connection = this.#backend = undefined;
  }

  async #reconnect(): Promise<void> {
    if (this.#isFrozen || this.#connection) return;
    const { signal } = (this.#connection = new AbortController());
    try {
      const backend = await this.#connect(signal);
      if (this.#isWatching) await backend.call('watch', true);
      signal.throwIfAborted();
      this.#backend = backend;
      this.#listener.missed();
      for (const { run } of this.#waiting.splice(0)) run(backend);
    } catch (error) {
      // The next call tries again.
      if (!signal.aborted) this.#fail(TrilithError.from(error));
    }
  }

  #fail(error: TrilithError): void {
    this.#disconnect(error);
    for (const { reject } of this.#waiting.splice(0)) reject(error);
  }

  #whenConnected<T>(use: (backend: Backend) => MaybePromise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      if (this.#ended.signal.aborted) throw new TrilithError('closed', 'the store is closed');
      const run = (backend: Backend): void => {
        try {
          resolve(use(backend));
        } catch (error) {
          reject(TrilithError.from(error));
        }
      };
      this.#waiting.push({ run, reject });
      void this.#reconnect();
    });
  }

  get isHere(): boolean {
    return this.#backend?.isHere ?? false;
  }

  call<M extends Method>(method: M, ...args: Args<M>): MaybePromise<Answer<M>> {
    if (!this.#backend) return this.#whenConnected(() => this.call(method, ...args));
    if (method === 'watch') this.#isWatching = args[0] as boolean;
    const answer = this.#backend.call(method, ...args);
    if (!(answer instanceof Promise) || WRITES.has(method)) return answer;
    return answer.catch((error: unknown) => {
      if (error !== this.#frozen) throw error;
      if (HELD.has(method)) throw new TrilithError('lost', 'the page was frozen', { reason: 'owner' });
      return this.call(method, ...args);
    });
  }

  async close(): Promise<void> {
    try {
      if (this.#backend) await this.#backend.close();
      else if (this.#connection || this.#waiting.length > 0) await this.#whenConnected((backend) => backend.close());
    } finally {
      this.#ended.abort();
      this.#connection = undefined;
      this.#fail(new TrilithError('closed', 'the store is closed'));
    }
  }

  terminate(error: TrilithError): void {
    this.#ended.abort();
    this.#fail(error);
  }
}
