// Ends the timeouts of blocking commands when a test's fake `Date` passes them.
import { isFake } from '../platform/builtins.js';

/** A real clock that steps, as NTP makes it, must not end timeouts. */
const isDateFake = (): boolean => !Function.prototype.toString.call(Date.now).includes('[native code]');

interface Deadline {
  dateMs: number;
  callback: () => void;
  cancelFakeTimer: (() => void) | undefined;
}

/** With a fake timer, a timeout ends in its turn among the application's timers, and not only at the next poll. */
const setFakeTimer = (callback: () => void, ms: number): (() => void) | undefined => {
  const { setTimeout, clearTimeout } = globalThis;
  if (!isFake(setTimeout)) return undefined;
  const handle = setTimeout(callback, Math.max(0, ms));
  return () => { clearTimeout(handle); };
};

export class FakeTime {
  /** When the commands that the server is reading were sent. A test may have moved `Date` since. */
  #sentAtMs = 0;
  readonly #deadlines = new Map<object, Deadline>();

  /** Whether a command that is sent at `dateMs` belongs to another fake time than the last one. */
  hasMoved(dateMs: number): boolean {
    return dateMs !== this.#sentAtMs && isDateFake();
  }

  recordCommand(dateMs: number): void {
    this.#sentAtMs = dateMs;
  }

  /** Calls `callback` once a fake `Date` is `ms` past the last command. */
  watch(key: object, ms: number, callback: () => void): void {
    const dateMs = this.#sentAtMs + ms;
    this.#deadlines.set(key, { dateMs, callback, cancelFakeTimer: setFakeTimer(() => { this.poll(); }, dateMs - Date.now()) });
  }

  unwatch(key: object): void {
    this.#deadlines.get(key)?.cancelFakeTimer?.();
    this.#deadlines.delete(key);
  }

  /** Ends the timeouts that have passed. */
  poll(): void {
    if (this.#deadlines.size === 0 || !isDateFake()) return;
    for (const [key, { dateMs, callback }] of this.#deadlines) {
      if (Date.now() < dateMs) continue;
      this.unwatch(key);
      callback();
    }
  }
}
