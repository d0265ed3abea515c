// The time as a server's module sees it. Its glue code uses these functions in place of the globals.
//
// Timers are captured on import, so that a test's fake timers cannot stall the server. `Date.now` is not: keys expire by
// the same clock that the application reads.
import { clearInterval, clearTimeout, elapsedMs, keepsAlive, queueMicrotask, setInterval, setTimeout, type TimerHandle } from '../platform/timers.js';

const { setImmediate } = globalThis;

/** Calls `callback` after the event loop has polled for I/O. */
const nextTurn = (callback: () => void): void => {
  if (typeof setImmediate === 'function') {
    setImmediate(callback);
    return;
  }
  // Timers would be throttled in a hidden tab.
  const { port1, port2 } = new MessageChannel();
  port1.onmessage = () => {
    port1.close();
    callback();
  };
  port2.postMessage(undefined);
};

export { clearInterval, clearTimeout, elapsedMs, keepsAlive, nextTurn, queueMicrotask, setInterval, setTimeout };

interface Timer {
  dueMs: number;
  callback: () => void;
}

export class Clock {
  #offsetMs = 0;
  readonly #timers = new Map<Timer, TimerHandle>();
  readonly #intervals = new Set<TimerHandle>();

  readonly globals: object = {
    Date: { now: (): number => Date.now() + this.#offsetMs },
    performance: { now: (): number => this.#now() },
    setTimeout: (callback: () => void, ms: number): Timer => this.#arm({ dueMs: this.#now() + ms, callback }),
    clearTimeout: (timer: Timer): void => { this.#cancel(timer); },
    setInterval: (callback: () => void, ms: number): TimerHandle => {
      const handle = setInterval(callback, ms);
      this.#intervals.add(handle);
      return handle;
    },
    clearInterval: (handle: TimerHandle): void => {
      this.#intervals.delete(handle);
      clearInterval(handle);
    },
    setImmediate,
    queueMicrotask,
  };

  /** Moves both clocks forward, and fires the timers that are then due. */
  advance(ms: number): void {
    this.#offsetMs += ms;
    for (const timer of [...this.#timers.keys()].sort((a, b) => a.dueMs - b.dueMs)) {
      this.#cancel(timer);
      if (timer.dueMs <= this.#now()) timer.callback();
      else this.#arm(timer);
    }
  }

  /** Cancels all timers, which would keep the instance from being collected. */
  stop(): void {
    for (const timer of this.#timers.keys()) this.#cancel(timer);
    for (const handle of this.#intervals) clearInterval(handle);
  }

  #now(): number {
    return elapsedMs() + this.#offsetMs;
  }

  #arm(timer: Timer): Timer {
    const fire = (): void => {
      this.#timers.delete(timer);
      timer.callback();
    };
    const handle = setTimeout(fire, Math.max(0, Math.round(timer.dueMs - this.#now())));
    keepsAlive(handle, false);
    this.#timers.set(timer, handle);
    return timer;
  }

  #cancel(timer: Timer): void {
    clearTimeout(this.#timers.get(timer));
    this.#timers.delete(timer);
  }
}
