// A server that the tabs and workers of an origin share: this member's part in the election, and the hand-over.
import { isStorageLoss, TrilithError } from '../../store/errors.js';
import { Election, type Member } from '../../tabs/election.js';
import { isPage, watchLifecycle } from '../../tabs/lifecycle.js';
import { serverNamesOf } from '../../tabs/protocol.js';
import type { Backend, Link, LinkEvents } from '../backend.js';
import type { Config } from '../create.js';
import { Multiplexer } from './multiplexer.js';
import { channelOf, type ToGuest } from './protocol.js';
import { startHost, type HostHandle } from './start-host.js';

const OWNER_GONE = 'the tab that owned the server has closed, crashed or frozen';
const OWNER_SILENT = 'timed out waiting for the tab that owns the server';

type Role =
  | { is: 'seeking' }
  | { is: 'guest'; channel: BroadcastChannel }
  /** Without a host while that starts. */
  | { is: 'owner'; term: AbortController; host?: HostHandle }
  /** It could neither start the server nor join it. The next call tries again. */
  | { is: 'failed' }
  | { is: 'frozen' }
  | { is: 'closed' };

type Settle = (error?: TrilithError) => void;

const settlement = (keep: (settle: Settle) => void): Promise<void> =>
  new Promise((resolve, reject) => { keep((error) => (error ? reject(error) : resolve())); });

export class SharedBackend implements Backend {
  readonly closed: Promise<void>;
  readonly #config: Config;
  readonly #multiplexer = new Multiplexer(() => { this.#expectOwner(); });
  readonly #lifecycle = new AbortController();
  #election: Election<object> | undefined;
  #role: Role = { is: 'seeking' };
  /** Set until the server is reached for the first time. */
  #onOpened: Settle | undefined;
  #onClosed: Settle | undefined;

  private constructor(config: Config) {
    this.#config = config;
    this.closed = settlement((settle) => (this.#onClosed = settle));
    // If opening fails, nobody else handles it.
    this.closed.catch(() => {});
    const suspend = (): void => void this.#leave({ is: 'frozen' }, 'the page was frozen');
    const resume = (): void => { if (this.#role.is === 'frozen') this.#enter(); };
    if (isPage()) watchLifecycle(suspend, resume, this.#lifecycle.signal);
  }

  /** @throws {TrilithError} what starting the server fails with; `locked` if its owner does not respond */
  static async open(config: Config): Promise<Backend> {
    const backend = new SharedBackend(config);
    try {
      await settlement((settle) => {
        backend.#onOpened = settle;
        backend.#enter();
      });
      return backend;
    } catch (error) {
      backend.#close();
      throw error;
    }
  }

  connect(events: LinkEvents): Link {
    return this.#multiplexer.connect(events);
  }

  async advanceClock(ms: number): Promise<void> {
    if (this.#role.is === 'closed') throw new TrilithError('closed', 'the server is closed');
    return this.#multiplexer.advanceClock(ms);
  }

  stop(): void {
    if (this.#role.is !== 'owner' || !this.#role.host) return this.#close();
    const { host } = this.#role;
    // Also if a freeze terminates the host, or the page would rejoin when it resumes.
    host.closed.catch((error: unknown) => { this.#close(TrilithError.from(error)); });
    host.stop();
  }

  #enter(): void {
    this.#role = { is: 'seeking' };
    const election: Election<object> = new Election(serverNamesOf(this.#config.settings), {
      lead: (identity) => this.#lead(identity),
      follow: (owner) => {
        this.#follow(owner, election.me);
        return {};
      },
      admit: (guest) => { if (this.#role.is === 'owner') this.#role.host?.admit(election.me, guest); },
      probe: () => (this.#role.is === 'owner' ? this.#role.host?.probe() : undefined),
      lose: (error) => { this.#close(error); },
    });
    this.#election = election;
    election.enter().catch((error: unknown) => { if (this.#election === election) this.#fail(TrilithError.from(error)); });
    this.#expectOwner();
  }

  async #lead(identity: string | undefined): Promise<HostHandle | undefined> {
    const role: Role = { is: 'owner', term: new AbortController() };
    this.#become(role, OWNER_GONE);
    try {
      role.host = await startHost({ ...this.#config, settings: { ...this.#config.settings, identity } }, this.#multiplexer, role.term.signal);
    } catch (error) {
      const failure = TrilithError.from(error);
      if (this.#role !== role) return undefined;
      if (isStorageLoss(failure)) this.#close(failure);
      else this.#fail(failure);
      return undefined;
    }
    role.host.closed.then(
      () => { this.#close(); },
      (error: unknown) => { if (this.#role === role) this.#close(TrilithError.from(error)); },
    );
    this.#settleOpen();
    return role.host;
  }

  #follow(owner: Member, me: Member): void {
    const channel = channelOf(owner, me);
    this.#become({ is: 'guest', channel }, OWNER_GONE);
    channel.onmessage = ({ data }: MessageEvent<ToGuest>) => {
      if ('frames' in data) this.#multiplexer.receive(data.frames);
      else if ('shutdown' in data) this.#close(data.error && TrilithError.from(data.error));
      else if (data.durability !== this.#config.settings.durability) {
        this.#fail(new TrilithError('invalid', `another tab runs this server with durability "${data.durability}", and all tabs must agree`));
      } else {
        this.#multiplexer.attach({ isOwn: false, send: (frames) => { channel.postMessage(frames); } });
        this.#settleOpen();
      }
    };
  }

  /** Bounds the wait for an owner that hangs. A blocked command can wait as long as the owner answers probes. */
  #expectOwner(): void {
    if (this.#role.is === 'failed') return this.#enter();
    if (this.#role.is === 'owner') return;
    const { openTimeoutMs } = this.#config.settings;
    const isWaiting = (): boolean => this.#role.is !== 'owner' && (this.#onOpened !== undefined || this.#multiplexer.isWaiting);
    this.#election?.expectOwner(openTimeoutMs, isWaiting, () => {
      // The owner's worker still replies while its page is busy.
      if (this.#multiplexer.silenceMs < openTimeoutMs) return this.#expectOwner();
      const error = new TrilithError('locked', OWNER_SILENT, { reason: 'blocked' });
      this.#multiplexer.failWaiting(OWNER_SILENT, error);
      this.#settleOpen(error);
    });
  }

  #settleOpen(error?: TrilithError): void {
    this.#onOpened?.(error);
    this.#onOpened = undefined;
  }

  #become(role: Role, why: string): void {
    const previous = this.#role;
    this.#role = role;
    this.#multiplexer.detach(why);
    if (previous.is === 'guest') previous.channel.close();
    if (previous.is === 'owner') previous.term.abort(new TrilithError('unknown', why));
  }

  /** Releases the host and the locks without needing another task. */
  async #leave(role: Role, why: string): Promise<void> {
    const election = this.#election;
    this.#election = undefined;
    this.#become(role, why);
    await election?.leave();
  }

  #fail(error: TrilithError): void {
    void this.#leave({ is: 'failed' }, error.message);
    this.#multiplexer.failWaiting(error.message, error);
    this.#settleOpen(error);
  }

  #close(cause?: TrilithError): void {
    if (this.#role.is === 'closed') return;
    this.#lifecycle.abort();
    this.#multiplexer.close(cause);
    if (cause) this.#settleOpen(cause);
    void this.#leave({ is: 'closed' }, 'the server has closed').then(() => this.#onClosed?.(cause));
  }
}
