// The part of owning an IndexedDB database that involves other tabs. The module's owner token is what keeps two stores from
// writing (src/storage/indexed_db/owner.rs). The messages here only make them find out sooner.
import type { Ownership } from '../engine/ownership.js';
import { elapsedMs, sleep } from '../platform/timers.js';
import { TrilithError } from '../store/errors.js';
import type { DatabaseObserver } from '../wasm/types.js';

type Message = { who: true } | { present: true } | { replaced: string };

/** How long an owner has to say that it is present. One that is slower loses the database. */
const PRESENCE_TIMEOUT_MS = 100;

const channelOf = (name: string): BroadcastChannel | undefined =>
  typeof BroadcastChannel === 'function' ? new BroadcastChannel(`trilith-database ${name}`) : undefined;

/** Stands in for the database's Web Lock in an insecure context, which has none. Always false elsewhere. */
export const isOpenWithoutLock = async (name: string): Promise<boolean> => {
  const channel = globalThis.isSecureContext === false ? channelOf(name) : undefined;
  if (!channel) return false;
  const present = new Promise<boolean>((resolve) => {
    channel.onmessage = ({ data }: MessageEvent<Message>) => { if ('present' in data) resolve(true); };
  });
  channel.postMessage({ who: true } satisfies Message);
  const isOpen = await Promise.race([present, sleep(PRESENCE_TIMEOUT_MS)]);
  channel.close();
  return isOpen === true;
};

export class DatabaseOwner implements DatabaseObserver {
  readonly elapsedMs = elapsedMs;
  readonly sleep = sleep;
  readonly #name: string;
  readonly #ownership: Ownership;
  #channel: BroadcastChannel | undefined;
  #transaction: { abort(): void } | undefined;
  #resumeCalls: (() => void) | undefined;

  constructor(name: string, ownership: Ownership) {
    this.#name = name;
    this.#ownership = ownership;
  }

  get identity(): string | undefined {
    return this.#ownership.identity;
  }

  claimed(identity: string, token: string, previous: string | undefined): void {
    this.#ownership.identity = identity;
    const channel = (this.#channel = channelOf(this.#name));
    if (!channel) return;
    // Node has these channels too, and can have an emulation of IndexedDB.
    (channel as { unref?(): void }).unref?.();
    channel.onmessage = ({ data }: MessageEvent<Message>) => {
      if ('who' in data) channel.postMessage({ present: true } satisfies Message);
      else if ('replaced' in data && data.replaced === token) {
        this.#ownership.lose(new TrilithError('lost', 'another tab or worker has taken over the store', { reason: 'takeover' }));
      }
    };
    if (previous !== undefined) channel.postMessage({ replaced: previous } satisfies Message);
  }

  checking(transaction: { abort(): void }): void {
    this.#transaction = transaction;
  }

  reconnecting(): void {
    this.#resumeCalls = this.#ownership.hold();
  }

  reconnected(): void {
    this.#resumeCalls?.();
  }

  lost(error: Error): void {
    this.#ownership.lose(TrilithError.from(error));
  }

  /** Works after a panic, and in a page that is about to freeze. */
  release(): void {
    this.#channel?.close();
    this.#resumeCalls?.();
    try {
      this.#transaction?.abort();
    } catch {
      // It has been committed.
    }
  }
}
