// Keeps Node from exiting while a client waits for a reply, and only then: a client that is never closed is no open handle.
import { hasTestFileEnded } from '../platform/jest.js';
import { clearInterval, keepsAlive, nextTurn, setInterval } from '../platform/timers.js';
import type { SharedServerBackend } from '../sharing/server.js';

/** Bounds the delay of an exit if a client of another kind, which reports nothing here, was the last to be blocked. */
const CHECK_INTERVAL_MS = 250;

export class KeepAlive {
  readonly #backend: SharedServerBackend;
  /** The sockets that have written since their last reply. One that waits behind earlier replies is blocked in the server. */
  readonly #waiting = new Set<object>();
  readonly #timer = setInterval(() => { this.#check(); }, CHECK_INTERVAL_MS);
  #isCheckDue = false;

  constructor(backend: SharedServerBackend) {
    this.#backend = backend;
    keepsAlive(this.#timer, false);
    const stop = (): void => { clearInterval(this.#timer); };
    backend.closed.then(stop, stop);
  }

  beginWait(socket: object): void {
    this.#waiting.add(socket);
    keepsAlive(this.#timer, true);
  }

  endWait(socket: object): void {
    this.#waiting.delete(socket);
    if (this.#isCheckDue) return;
    this.#isCheckDue = true;
    nextTurn(() => { this.#check(); });
  }

  #check(): void {
    this.#isCheckDue = false;
    if (hasTestFileEnded()) clearInterval(this.#timer);
    else keepsAlive(this.#timer, this.#waiting.size > 0 || this.#backend.countBlockedClients() > 0);
  }
}
