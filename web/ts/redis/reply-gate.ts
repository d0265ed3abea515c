// Holds a connection's replies back while it is in doubt whether the writes that they acknowledge have reached the storage.
import type { Ownership } from '../engine/ownership.js';
import type { LinkEvents } from './backend.js';

/** If the storage is lost, it passes nothing on: the engine then closes every connection with the cause. */
export class ReplyGate {
  readonly #ownership: Ownership;
  readonly #events: LinkEvents;
  readonly #resume: () => void;
  readonly #held: Uint8Array[] = [];
  #afterLast: (() => void) | undefined;

  /** `resume` asks the server for more replies. */
  constructor(ownership: Ownership, events: LinkEvents, resume: () => void) {
    this.#ownership = ownership;
    this.#events = events;
    this.#resume = resume;
  }

  /** Returns whether it is ready for more. */
  send(bytes: Uint8Array): boolean {
    if (this.#ownership.error) return false;
    if (this.#held.length === 0 && !this.#ownership.isInDoubt) return this.#events.data(bytes);
    if (this.#held.push(bytes) === 1) this.#ownership.whenCertain(() => { this.#flush(); });
    return false;
  }

  /** Calls `close` once all replies have been passed on. */
  afterLast(close: () => void): void {
    if (this.#held.length > 0) this.#afterLast = close;
    else if (!this.#ownership.error) close();
  }

  #flush(): void {
    if (this.#ownership.error) return;
    let isReady = false;
    for (const bytes of this.#held.splice(0)) isReady = this.#events.data(bytes);
    if (this.#afterLast) this.#afterLast();
    else if (isReady) this.#resume();
  }
}
