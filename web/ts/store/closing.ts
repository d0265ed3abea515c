// Closing that always ends, also where the storage, the worker or the tab that owns the store has stopped answering.
import { clearInterval, setInterval } from '../platform/timers.js';
import { TrilithError } from './errors.js';
import type { Gathered } from './gather.js';

/** The longest delay that a timer takes. */
const MAX_DELAY_MS = 2 ** 31 - 1;

/** Waits for `closing`. Terminates the backend and rejects if `timeoutMs` pass in which no write ends. */
export const closeOrTerminate = (closing: Promise<void>, backend: Gathered, timeoutMs: number): Promise<void> =>
  new Promise((resolve, reject) => {
    let writesEnded = backend.writesEnded;
    const timer = setInterval(() => {
      if (backend.writesEnded !== writesEnded) {
        writesEnded = backend.writesEnded;
        return;
      }
      clearInterval(timer);
      const error = new TrilithError('unknown', `the store was closed forcibly after ${timeoutMs} ms without progress`);
      reject(error);
      backend.terminate(error);
    }, Math.min(timeoutMs, MAX_DELAY_MS));
    closing.then(resolve, reject).finally(() => { clearInterval(timer); });
  });
