// The time as a server's module sees it. Its glue code uses these functions in place of the globals.
//
// Its timers are real, so that a test's fake timers cannot stall the server. What clients observe follows a fake `Date`:
// keys expire, and blocking commands time out, by the same clock that the application reads.
import { hasTestFileEnded } from '../platform/jest.js';
import { clearInterval, clearTimeout, elapsedMs, keepsAlive, setInterval, setTimeout, type TimerHandle } from '../platform/timers.js';
import { FakeTime } from './fake-time.js';

interface Timer {
  dueMs: number;
  callback: () => void;
}

export class Clock {
  readonly fakeTime = new FakeTime();
  #offsetMs = 0;
  readonly #timers = new Map<Timer, TimerHandle>();
  readonly #intervals = new Set<TimerHandle>();

  readonly globals: object = {
    Date: { now: (): number => Date.now() + this.#offsetMs },
    performance: { now: (): number => this.#now() },
    setTimeout: (callback: () => void, ms: number): Timer => this.#arm({ dueMs: this.#now() + ms, callback }),
    setClientTimeout: (callback: () => void, ms: number): Timer => {
      const timer = this.#arm({ dueMs: this.#now() + ms, callback });
      this.fakeTime.watch(timer, ms, callback);
      return timer;
    },
    clearTimeout: (timer: Timer): void => {
      this.#cancel(timer);
      this.fakeTime.unwatch(timer);
    },
    setInterval: (callback: () => void, ms: number): TimerHandle => {
      const handle = setInterval(callback, ms);
      this.#intervals.add(handle);
      return handle;
    },
    clearInterval: (handle: TimerHandle): void => {
      this.#intervals.delete(handle);
      clearInterval(handle);
    },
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
    for (const timer of this.#timers.keys()) {
      this.#cancel(timer);
      this.fakeTime.unwatch(timer);
    }
    for (const handle of this.#intervals) clearInterval(handle);
  }

  #now(): number {
    return elapsedMs() + this.#offsetMs;
  }

  #arm(timer: Timer): Timer {
    const fire = (): void => {
      if (hasTestFileEnded()) {
        this.stop();
        return;
      }
      this.#timers.delete(timer);
      timer.callback();
      // The server's ticks come here many times a second.
      this.fakeTime.poll();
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
