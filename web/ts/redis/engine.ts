// A server in this realm: an instance of the module, with its clock and its connections.
import { instantiate } from '../engine/instance.js';
import { moduleOf } from '../engine/module.js';
import { Ownership } from '../engine/ownership.js';
import { storeOptionsOf } from '../engine/settings.js';
import type { Platform } from '../platform/platform.js';
import { elapsedMs, nextTurn, queueMicrotask, setTimeout } from '../platform/timers.js';
import { isTrilithError, TrilithError } from '../store/errors.js';
import type { EngineSettings } from '../store/options.js';
import { canShare } from '../tabs/election.js';
import { makeInstance } from '../wasm-redis/instance.js';
import type { Pipe, Server } from '../wasm-redis/types.js';
import type { Backend, Link, LinkEvents, Peer } from './backend.js';
import { Clock } from './clock.js';
import { ReplyGate } from './reply-gate.js';

/** The browser takes a moment to release the locks of a page or worker that has ended. */
const LOCK_TIMEOUT_MS = 5_000;
/** Without Web Locks, it only has to stop answering. */
const PRESENCE_TIMEOUT_MS = 1_000;
const RETRY_MS = 50;

/** Ends the wait for a pause in traffic that never pauses. */
const MAX_BUSY_TURNS = 1000;

export class Engine implements Backend {
  readonly closed: Promise<void>;
  readonly ownership: Ownership;
  /** Unset once it has closed, so that the instance can be collected. */
  #server: Server | undefined;
  readonly #clock: Clock;
  readonly #pipes = new Map<LinkEvents, Pipe | undefined>();
  /** Turns of the event loop without requests or replies, counted while the clock waits to advance. */
  #idleTurns = 0;

  private constructor(server: Server, clock: Clock, ownership: Ownership, ended: Promise<void>) {
    this.ownership = ownership;
    this.#server = server;
    this.#clock = clock;
    this.closed = ended.then(
      async () => {
        // The last replies may be held back.
        await new Promise<void>((resolve) => { ownership.whenCertain(resolve); });
        this.#disconnectAll(ownership.error);
      },
      async (error: unknown) => {
        // A storage that is lost may still be releasing its files.
        if (ownership.error) await ownership.confirm();
        const cause = ownership.error ?? TrilithError.from(error);
        // `unknown` is the outcome of the write that met the failure. The server itself is lost.
        const failure = cause.code === 'unknown' ? new TrilithError('lost', `the server has stopped (${cause.message})`, { cause }) : cause;
        this.#disconnectAll(failure);
        throw failure;
      },
    );
  }

  /** `signal` terminates it as a crash would, and releases its storage without needing another task. */
  static async open(platform: Platform, settings: EngineSettings, signal?: AbortSignal): Promise<Engine> {
    if (settings.storage === 'opfs' && !('DedicatedWorkerGlobalScope' in globalThis)) {
      throw new TrilithError('invalid', 'storage "opfs" works only in a dedicated worker');
    }
    for (let deadlineMs: number | undefined; ; ) {
      try {
        return await Engine.#openOnce(platform, settings, signal);
      } catch (error) {
        deadlineMs ??= elapsedMs() + (canShare() ? LOCK_TIMEOUT_MS : PRESENCE_TIMEOUT_MS);
        const isTransient = settings.storage !== 'files' && isTrilithError(error, 'locked') && error.reason === undefined;
        if (!isTransient || elapsedMs() > deadlineMs) throw error;
      }
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    }
  }

  static async #openOnce(platform: Platform, settings: EngineSettings, signal?: AbortSignal): Promise<Engine> {
    const module = await moduleOf(settings.wasm, platform);
    const clock = new Clock();
    const ownership = new Ownership(settings.identity);
    const releases: (() => void)[] = [];
    const release = (): void => {
      clock.stop();
      for (const one of releases.splice(0)) one();
    };
    let fail: (error: TrilithError) => void;
    const panic = new Promise<never>((_, reject) => (fail = reject));
    const onPanic = (message: string): void => { fail(new TrilithError('lost', `the server panicked (${message})`)); };
    try {
      const { instance, end } = await instantiate(makeInstance, module, onPanic, clock.globals);
      signal?.throwIfAborted();
      const name = settings.storage === 'memory' ? '' : platform.resolve(settings.name);
      const options = await storeOptionsOf(platform, settings, ownership, releases);
      const server = await Promise.race([instance.Server.open(name, options), panic]);
      // Not while it opens: without its upgrade callback, a new IndexedDB database would be left without object stores.
      const terminate = (reason: unknown): void => {
        fail(TrilithError.from(reason));
        end('terminated');
      };
      if (signal?.aborted || ownership.error) terminate(signal?.reason);
      signal?.throwIfAborted();
      if (ownership.error) throw ownership.error;
      signal?.addEventListener('abort', () => { terminate(signal.reason); });
      void ownership.lost.then(terminate);
      return new Engine(server, clock, ownership, Promise.race([server.run(), panic]).finally(release));
    } catch (error) {
      release();
      throw ownership.error ?? TrilithError.from(error);
    }
  }

  connect(events: LinkEvents, peer?: Peer): Link {
    // A call fails only after a panic, which closes every link.
    const withPipe = (use: (pipe: Pipe) => void): void => {
      this.#idleTurns = 0;
      const pipe = this.#pipes.get(events);
      try {
        if (pipe && !this.ownership.error) use(pipe);
      } catch (error) {
        if (!(error instanceof TrilithError)) throw error;
      }
    };
    const destroy = (): void => {
      withPipe((pipe) => {
        this.#pipes.set(events, undefined);
        pipe.free();
      });
    };
    const resume = (): void => { withPipe((pipe) => { pipe.resume(); }); };
    const replies = new ReplyGate(this.ownership, events, resume);
    const close = (): void => {
      replies.afterLast(() => {
        destroy();
        if (this.#pipes.delete(events)) events.close();
      });
    };
    const data = (bytes: Uint8Array): boolean => {
      this.#idleTurns = 0;
      return replies.send(bytes);
    };
    // After a loss the instance has ended, and the connection is closed with the others.
    const server = this.ownership.error ? undefined : this.#server;
    this.#pipes.set(events, server?.connect({ data, drain: () => events.drain?.(), close }, peer?.from, peer?.to));
    if (!this.#server) queueMicrotask(() => { this.#disconnectAll(this.ownership.error); });
    return {
      write: (bytes) => { this.#send(() => { withPipe((pipe) => { pipe.write(bytes); }); }); },
      end: () => { this.ownership.inOrder(() => { withPipe((pipe) => { pipe.end(); }); }); },
      resume,
      destroy: () => { this.ownership.inOrder(destroy); },
    };
  }

  async advanceClock(ms: number): Promise<void> {
    await this.ownership.confirm();
    // Commands that were sent before have to start their timeouts first. The current turn may have polled its sockets already.
    this.#idleTurns = 0;
    for (let turn = 0; this.#idleTurns++ < 3 && turn < MAX_BUSY_TURNS; turn++) await new Promise<void>(nextTurn);
    this.#clock.advance(ms);
    await new Promise<void>(nextTurn);
  }

  /** Replaces the stored password of the default user. */
  async setPassword(password: string): Promise<void> {
    await this.#server?.setPassword(password);
  }

  async isServing(): Promise<boolean> {
    return (await this.ownership.verify()) && this.#server?.isStopping() === false;
  }

  countBlockedClients(): number {
    return this.#server?.countBlockedClients() ?? 0;
  }

  setPort(port: number): void {
    this.#server?.setPort(port);
  }

  stop(): void {
    this.ownership.afterCheck(() => { if (!this.ownership.error) this.#server?.stop(); });
  }

  #send(write: () => void): void {
    const { fakeTime } = this.#clock;
    const dateMs = Date.now();
    // Commands from before a move of a fake clock have to start their timeouts first, and those that it has passed to end.
    if (fakeTime.hasMoved(dateMs) && !this.ownership.isInDoubt) {
      fakeTime.poll();
      nextTurn(this.ownership.hold());
    }
    this.ownership.afterCheck(() => {
      fakeTime.recordCommand(dateMs);
      write();
    });
  }

  #disconnectAll(cause?: TrilithError): void {
    const all = [...this.#pipes.keys()];
    this.#server = undefined;
    this.#pipes.clear();
    for (const events of all) {
      if (cause?.reason === 'deleted') events.discard?.(cause);
      events.close(cause);
    }
  }
}
