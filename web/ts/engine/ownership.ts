// Whether an engine still owns its storage, which can be deleted or taken over at any time.
//
// The storage rejects the writes of an engine that has lost it, but the engine would go on serving reads from memory. So
// the storage also reports here. Calls and acknowledgements are held back while it is in doubt, and the engine stops once
// it is lost.
import { queueMicrotask } from '../platform/timers.js';
import type { TrilithError } from '../store/errors.js';

export class Ownership {
  /** Distinguishes the storage from a later one of the same name. If set before opening, no other is opened or created. */
  identity: string | undefined;
  /** Set by a storage that gets no event when it is deleted, and has to check. It may call `hold` or `lose`. */
  beforeCall: ((isUrgent?: boolean) => void) | undefined;
  /** Resolves with the cause when the storage is lost. */
  readonly lost: Promise<TrilithError>;
  #onLost!: (error: TrilithError) => void;
  #error: TrilithError | undefined;
  readonly #holds = new Set<object>();
  readonly #held: (() => void)[] = [];

  constructor(identity: string | undefined) {
    this.identity = identity;
    this.lost = new Promise((resolve) => (this.#onLost = resolve));
  }

  /** Why the storage is lost, if it is. */
  get error(): TrilithError | undefined {
    return this.#error;
  }

  /** Whether something holds calls back. No write may be acknowledged meanwhile. */
  get isInDoubt(): boolean {
    return this.#holds.size > 0;
  }

  /** Reports the loss of the storage. Safe to call while the module is on the stack. */
  lose(error: TrilithError): void {
    this.#onLost((this.#error ??= error));
  }

  /** Holds calls back until the returned function is called. */
  hold(): () => void {
    const hold = {};
    this.#holds.add(hold);
    // The module may be on the stack, and the held calls enter it.
    return () => {
      queueMicrotask(() => {
        if (!this.#holds.delete(hold) || this.#holds.size > 0) return;
        for (const call of this.#held.splice(0)) call();
      });
    };
  }

  /** Checks the storage if that is due. If it returns true, the next call has to go through `inOrder`. */
  mustWait(): boolean {
    if (this.#holds.size === 0 && !this.#error) this.beforeCall?.();
    return this.#holds.size > 0;
  }

  /** Runs `call`, which must not throw, after the calls that are held back. The storage may be lost by then. */
  inOrder(call: () => void): void {
    if (this.#holds.size > 0) this.#held.push(call);
    else call();
  }

  /** Runs `reply`, which must not throw, once no write is in doubt. The storage may be lost by then. */
  whenCertain(reply: () => void): void {
    // A held call that runs first may raise a new doubt.
    if (this.isInDoubt) this.#held.push(() => { this.whenCertain(reply); });
    else reply();
  }

  /** Like `inOrder`, for a call that reads or writes data. */
  afterCheck(call: () => void): void {
    if (this.mustWait()) this.#held.push(call);
    else call();
  }

  /** Like `confirm`, but does not rely on a recent check. */
  verify(): Promise<boolean> {
    this.beforeCall?.(true);
    return this.confirm();
  }

  /** Resolves to whether the engine still owns the storage. */
  async confirm(): Promise<boolean> {
    await new Promise<void>((resolve) => { this.afterCheck(resolve); });
    return !this.#error;
  }
}
