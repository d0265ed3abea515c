// Tells a page when the browser is about to stop running it, and when it runs again.
//
// A frozen page keeps its Web Locks and its place in their queues. Its workers freeze with it and get no event, and no
// further task is certain to run. So the page has to release everything in the event itself, and terminate its workers.

/** Whether this realm gets lifecycle events. Workers do not. */
export const isPage = (): boolean => typeof document !== 'undefined';

/** Calls `suspend` and `resume` in turn, until `signal` aborts. `suspend` can rely on microtasks, but not on tasks. */
export const watchLifecycle = (suspend: () => void, resume: () => void, signal: AbortSignal): void => {
  if ('onfreeze' in document) {
    // These also cover the back/forward cache, and `freeze` follows the app's last writes in `pagehide`.
    document.addEventListener('freeze', suspend, { signal });
    document.addEventListener('resume', resume, { signal });
  } else {
    // A page that is not cached is unloaded, which releases its locks.
    addEventListener('pagehide', ({ persisted }) => { if (persisted) suspend(); }, { signal });
    addEventListener('pageshow', ({ persisted }) => { if (persisted) resume(); }, { signal });
  }
};
