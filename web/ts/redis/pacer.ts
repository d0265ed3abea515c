// A loop of awaited in-process commands runs entirely in microtasks, and would keep timers and I/O from running.
import { elapsedMs, nextTurn } from '../platform/timers.js';

const YIELD_INTERVAL_MS = 10;

/** Delays a connection's replies now and then. Delaying requests instead would reorder those of different connections. */
export class Pacer {
  #yieldedAtMs = elapsedMs();

  /** Returns whether more replies may follow at once. If not, `resume` is called in the next turn of the event loop. */
  mayContinue(resume: () => void): boolean {
    if (elapsedMs() - this.#yieldedAtMs < YIELD_INTERVAL_MS) return true;
    nextTurn(() => {
      this.#yieldedAtMs = elapsedMs();
      resume();
    });
    return false;
  }
}
