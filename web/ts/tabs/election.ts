// Elects one owner among the tabs and workers of an origin that share something. Knows nothing of what they share.
//
// The owner is the member that holds the Web Lock `owner`; all others queue for it. On the common channel, the owner
// announces itself when it is ready and whenever it is asked, and the others then join it as guests. Every member also holds
// a lock of its own, whose release tells the owner that it has gone.
//
// The owner also announces the identity of its storage. If that storage is deleted, the next owner does not find it, and
// leaves too. So every member learns of the deletion, and none continues with an empty store.
import { clearInterval, setInterval, setTimeout } from '../platform/timers.js';
import { TrilithError } from '../store/errors.js';

export type Member = string;

/** The names of the locks and channels. */
export interface Names {
  common: string;
  owner: string;
  guest(member: Member): string;
}

/** On the common channel. `Terms` is what a guest tells the owner about itself. */
type Word<Terms> = { who: true } | { owner: Member; identity: string | undefined } | ({ join: Member; owner: Member } & Terms);

export interface Candidate<Terms> {
  /** This member is elected. Resolves once it is ready for guests, or to `undefined` to let the next member be elected. */
  lead(identity: string | undefined): Promise<{ identity: string | undefined } | undefined>;
  /** Another member has become the owner. Returns the terms on which to join it. */
  follow(owner: Member): Terms;
  /** A guest joins this member, the owner. */
  admit(guest: Member, terms: Terms): void;
  /** Resolves once this member, the owner, has shown that it can serve guests. It may hang, or have lost its storage. */
  probe(): Promise<boolean> | undefined;
  /** The new owner has other storage than the previous one. This member has to leave. */
  lose(error: TrilithError): void;
}

/** How long the last messages of an owner that has gone may take to arrive. */
const SETTLE_MS = 50;
/** An owner has timed out after ignoring this many probes. A deadline would also pass while this member itself is paused. */
const PROBES = 4;

const settle = (): Promise<void> => new Promise((resolve) => setTimeout(resolve, SETTLE_MS));

/** Whether this realm has what sharing takes. */
export const canShare = (): boolean =>
  typeof BroadcastChannel === 'function' && typeof navigator !== 'undefined' && 'locks' in navigator;

/** Calls `onGone` when a member has left or crashed, unless `signal` aborts first. */
export const watchMember = (names: Names, member: Member, signal: AbortSignal, onGone: () => void): void => {
  navigator.locks.request(names.guest(member), { signal }, onGone).catch(() => {});
};

/** After a site's data is cleared, Chromium gives new tabs a separate set of locks, and they elect an owner of their own. */
const sharesLocksWith = async (names: Names, member: Member): Promise<boolean> => {
  const { held } = await navigator.locks.query().catch((): LockManagerSnapshot => ({}));
  return held?.some(({ name }) => name === names.guest(member)) ?? true;
};

export class Election<Terms extends object> {
  readonly me: Member = crypto.randomUUID?.() ?? `${Math.random()}${Math.random()}`;
  readonly #names: Names;
  readonly #candidate: Candidate<Terms>;
  readonly #common: BroadcastChannel;
  readonly #leaving = new AbortController();
  readonly #left = new Promise((resolve) => { this.#leaving.signal.onabort = resolve; });
  #state: 'out' | 'queued' | 'elected' | 'owner' = 'out';
  /** The last owner that announced itself. */
  #owner: Member | undefined;
  /** The identity of the owner's storage. Owners of version 0.2 announce none. */
  #identity: string | undefined;
  #term: Promise<unknown> | undefined;
  #request: Promise<unknown> | undefined;
  #prober: ReturnType<typeof setInterval> | undefined;
  #ignoredProbes = 0;

  constructor(names: Names, candidate: Candidate<Terms>) {
    this.#names = names;
    this.#candidate = candidate;
    this.#common = new BroadcastChannel(names.common);
    this.#common.onmessage = ({ data }: MessageEvent<Word<Terms>>) => { this.#hear(data); };
  }

  /** Takes this member's own lock, and stands for election. Rejects where site data is blocked. */
  enter(): Promise<unknown> {
    return navigator.locks.request(this.#names.guest(this.me), { signal: this.#leaving.signal }, () => {
      this.stand();
      return this.#left;
    });
  }

  /** Queues for the owner's lock, and asks who has it. Call it to try again after `lead` has failed. */
  stand(): void {
    const { signal } = this.#leaving;
    if (signal.aborted) return;
    this.#state = 'queued';
    this.#owner = undefined;
    const hold = (): Promise<unknown> => Promise.race([(this.#term = this.#lead()), this.#left]);
    this.#request = navigator.locks.request(this.#names.owner, { signal }, hold).catch(() => {});
    this.#say({ who: true });
  }

  async #lead(): Promise<void> {
    const { signal } = this.#leaving;
    this.#state = 'elected';
    if (this.#owner) await settle();
    const storage = signal.aborted ? undefined : await this.#candidate.lead(this.#identity);
    if (!storage) return;
    this.#identity = storage.identity;
    this.#state = 'owner';
    this.#say({ owner: this.me, identity: this.#identity });
    await this.#left;
  }

  #say(word: Word<Terms>): void {
    if (!this.#leaving.signal.aborted) this.#common.postMessage(word);
  }

  #hear(word: Word<Terms>): void {
    if ('join' in word) {
      if (word.owner === this.me) this.#candidate.admit(word.join, word);
    } else if ('owner' in word) void this.#follow(word.owner, word.identity);
    else if (this.#state === 'owner') void this.#answerProbe();
  }

  /** Chromium delivers broadcasts even to a frozen page. Its lock manager answers only a running one, and is not throttled. */
  async #answerProbe(): Promise<void> {
    if (!(await this.#candidate.probe())) return;
    await navigator.locks.query().catch(() => {});
    this.#say({ owner: this.me, identity: this.#identity });
  }

  async #follow(owner: Member, identity: string | undefined): Promise<void> {
    if (owner !== this.#owner && !(await sharesLocksWith(this.#names, owner))) return;
    this.#ignoredProbes = 0;
    const previous = this.#owner;
    if (owner === previous) return;
    this.#owner = owner;
    if (previous) await settle();
    if (this.#state !== 'queued' || this.#owner !== owner) return;
    this.#identity ??= identity;
    if (identity === undefined || identity === this.#identity) this.#say({ ...this.#candidate.follow(owner), join: this.me, owner });
    else this.#candidate.lose(new TrilithError('lost', 'the store was deleted while it was open', { reason: 'deleted' }));
  }

  /** Probes the owner as long as `isWaiting()`, and calls `onSilence` if none responds for `timeoutMs`. */
  expectOwner(timeoutMs: number, isWaiting: () => boolean, onSilence: () => void): void {
    if (this.#prober !== undefined) return;
    this.#ignoredProbes = 0;
    this.#prober = setInterval(() => {
      if (isWaiting() && this.#ignoredProbes++ < PROBES) {
        this.#say({ who: true });
        return;
      }
      clearInterval(this.#prober);
      this.#prober = undefined;
      if (isWaiting()) onSilence();
    }, timeoutMs / PROBES);
  }

  /** Releases both locks and leaves the queue, without needing another task. Resolves once `lead` has ended too. */
  async leave(): Promise<void> {
    this.#state = 'out';
    this.#leaving.abort();
    this.#common.close();
    clearInterval(this.#prober);
    await Promise.allSettled([this.#request, this.#term]);
  }
}
