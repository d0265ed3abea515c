// A store that tabs and workers share, see protocol.ts: owned here, or asked for where it is owned. Which of the two may
// change at any time, as the owner ends.
import type { Answer, Args, Backend, Listener, MaybePromise, Method } from '../engine/calls.js';
import type { Engine } from '../engine/engine.js';
import type { Ownership } from '../engine/ownership.js';
import { Session } from '../engine/session.js';
import { clearTimeout, setTimeout } from '../platform/timers.js';
import { RemoteBackend } from '../remote/remote-backend.js';
import { isStorageLoss, TrilithError } from '../store/errors.js';
import type { EngineSettings } from '../store/options.js';
import { Desk } from './desk.js';
import { Election, type Member, type Names } from './election.js';
import { namesOf, type Terms, type ToGuest, type ToOwner } from './protocol.js';

type Role =
  /** Nobody is known to own the store. Calls wait. */
  | { is: 'seeking' }
  | { is: 'guest'; owner: Member; isWelcome: boolean }
  | { is: 'owner'; engine: Engine; session: Session; desk: Desk }
  /** The store could not be opened here when its owner had ended. The next call tries again. */
  | { is: 'failed'; error: TrilithError }
  /** The storage was deleted or taken over. */
  | { is: 'lost'; error: TrilithError; left: Promise<void> }
  | { is: 'closed' };

type OpenEngine = (identity: string | undefined) => Promise<Engine>;

const blocked = (): TrilithError => new TrilithError('locked', 'timed out waiting for the tab that owns the store', { reason: 'blocked' });

export class TabsBackend implements Backend {
  readonly #settings: EngineSettings;
  readonly #openEngine: OpenEngine;
  readonly #listener: Listener;
  readonly #names: Names;
  readonly #election: Election<Terms>;
  readonly #channel: BroadcastChannel;
  readonly #remote: RemoteBackend;
  #role: Role = { is: 'seeking' };
  #isWatching = false;
  /** Told when the store can be called, or cannot be opened. */
  #settle: (error?: TrilithError) => void = () => {};
  /** Set from when it owns the store, and while it closes it. */
  #owned: { engine: Engine; desk: Desk } | undefined;

  private constructor(settings: EngineSettings, openEngine: OpenEngine, listener: Listener) {
    this.#settings = settings;
    this.#openEngine = openEngine;
    this.#listener = listener;
    this.#names = namesOf(settings);
    this.#election = new Election<Terms>(this.#names, {
      lead: (identity) => this.#own(identity),
      follow: (owner) => {
        this.#role = { is: 'guest', owner, isWelcome: false };
        return { syncs: settings.durability === 'always' };
      },
      admit: (guest, terms) => {
        if (this.#role.is === 'owner') this.#role.desk.welcome(guest, terms);
      },
      probe: () => this.#owned?.engine.ownership.confirm(),
      lose: (error) => { this.#lose(error); },
    });
    this.#channel = new BroadcastChannel(this.#names.guest(this.#election.me));
    this.#channel.onmessage = ({ data }: MessageEvent<ToGuest>) => { this.#hearOwner(data); };
    const send = (message: Pick<ToOwner, 'requests'>): void => {
      // While nobody answers requests stay with the backend, and are sent to who comes next.
      if (this.#role.is !== 'guest' || !this.#role.isWelcome) return;
      const tagged: ToOwner = { ...message, owner: this.#role.owner };
      this.#channel.postMessage(tagged);
    };
    this.#remote = new RemoteBackend({ send, transfers: false, close: () => Promise.resolve() }, listener);
  }

  /**
   * The store, opened here or found with its owner. `signal` terminates it, during or after opening.
   *
   * @throws {TrilithError} what opening fails with; `locked` if its owner does not answer
   */
  static async open(settings: EngineSettings, engine: OpenEngine, listener: Listener, signal?: AbortSignal): Promise<TabsBackend> {
    signal?.throwIfAborted();
    const backend = new TabsBackend(settings, engine, listener);
    signal?.addEventListener('abort', () => { backend.terminate(TrilithError.from(signal.reason)); });
    let timer: ReturnType<typeof setTimeout> | undefined;
    try {
      await new Promise<void>((resolve, reject) => {
        backend.#settle = (error) => {
          if (error) reject(error);
          else resolve();
        };
        timer = setTimeout(() => { reject(blocked()); }, settings.openTimeoutMs);
        backend.#election.enter().catch(reject);
      });
    } catch (error) {
      // Not awaited: the engine may be waiting for storage that a frozen tab holds.
      void backend.#end();
      throw TrilithError.from(error);
    } finally {
      clearTimeout(timer);
    }
    return backend;
  }

  /** Opens the store as its owner. Returns its storage if it is open. */
  async #own(identity: string | undefined): Promise<Ownership | undefined> {
    const wasGuest = this.#role.is === 'guest';
    let engine: Engine;
    try {
      engine = await this.#openEngine(identity);
    } catch (error) {
      if (isStorageLoss(error)) this.#lose(error);
      else this.#fail(TrilithError.from(error));
      return undefined;
    }
    if (this.#role.is === 'closed') {
      await engine.close();
      return undefined;
    }
    const session = new Session(engine, { syncs: false, listener: this.#listener });
    const desk = new Desk(engine, this.#names, this.#election.me, this.#settings.durability === 'always');
    this.#owned = { engine, desk };
    this.#role = { is: 'owner', engine, session, desk };
    if (this.#isWatching) void session.call('watch', true);
    if (wasGuest) this.#listener.missed();
    for (const { request: [, method, args], resolve, reject } of this.#remote.abandon()) {
      try {
        resolve((session.call as (...all: unknown[]) => unknown).call(session, method, ...args));
      } catch (error) {
        reject(error);
      }
    }
    void engine.ownership.lost.then((error) => { this.#lose(error); });
    this.#settle();
    return engine.ownership;
  }

  /** Ends the store for good. An owner first sends its guests the errors of their calls. */
  #lose(error: TrilithError): void {
    const role = this.#role;
    if (role.is === 'closed' || role.is === 'lost') return;
    const drained = role.is === 'owner' ? role.desk.close().then(() => role.engine.close()).catch(() => {}) : Promise.resolve();
    this.#role = { is: 'lost', error, left: drained.then(() => this.#leave()) };
    this.#remote.fail(error);
    if (role.is !== 'owner') this.#listener.missed();
    this.#settle(error);
  }

  #fail(error: TrilithError): void {
    if (this.#role.is === 'closed') return;
    this.#role = { is: 'failed', error };
    for (const { reject } of this.#remote.abandon()) reject(error);
    this.#settle(error);
  }

  #hearOwner(message: ToGuest): void {
    if (this.#role.is !== 'guest' || message.owner !== this.#role.owner) return;
    if (!('welcome' in message)) {
      this.#remote.receive(message);
      return;
    }
    this.#role.isWelcome = true;
    // What an owner before this one was asked; at first there is nothing.
    const again = this.#remote.abandon();
    if (this.#isWatching) {
      void this.#remote.call('watch', true).catch(() => {});
      this.#listener.missed();
    }
    this.#remote.adopt(again);
    this.#settle();
  }

  get isHere(): boolean {
    return this.#role.is === 'owner';
  }

  call<M extends Method>(method: M, ...args: Args<M>): MaybePromise<Answer<M>> {
    if (method === 'watch') this.#isWatching = args[0] as boolean;
    const role = this.#role;
    if (role.is === 'owner') return role.session.call(method, ...args);
    if (role.is === 'closed') throw new TrilithError('closed', 'the store is closed');
    if (role.is === 'lost') throw role.error;
    if (role.is === 'failed') {
      this.#role = { is: 'seeking' };
      this.#election.stand();
    }
    this.#election.expectOwner(this.#settings.openTimeoutMs, () => !this.#remote.isIdle, () => { this.#timeOut(); });
    return this.#remote.call(method, ...args);
  }

  /** The owner is paused or hung. If it recovers, it still applies the writes that were sent to it. */
  #timeOut(): void {
    const error = blocked();
    this.#remote.fail(error, error.as('unknown'));
  }

  async close(): Promise<void> {
    const role = this.#role;
    if (role.is === 'owner') {
      this.#role = { is: 'closed' };
      try {
        await role.desk.close();
        role.session.leave();
        await role.engine.close();
      } finally {
        await this.#end();
      }
      return;
    }
    while (!this.#remote.isIdle) await this.#remote.idle();
    // Its role may have changed meanwhile.
    const now = this.#role;
    if (now.is === 'owner') return this.close();
    if (now.is !== 'lost') return this.#end();
    await now.left;
    throw now.error;
  }

  terminate(error: TrilithError): void {
    this.#owned?.desk.terminate();
    this.#owned?.engine.terminate(error);
    this.#settle(error);
    this.#remote.fail(error);
    void this.#end();
  }

  async #end(): Promise<void> {
    this.#role = { is: 'closed' };
    this.#remote.fail(new TrilithError('closed', 'the store is closed'));
    await this.#leave();
  }

  async #leave(): Promise<void> {
    this.#channel.close();
    await this.#election.leave();
  }
}
