// Timers and the monotonic clock, captured on import so that a test's fake timers do not affect them.

export const { setTimeout, clearTimeout, setInterval, clearInterval, queueMicrotask } = globalThis;
export const elapsedMs: () => number = /* @__PURE__ */ performance.now.bind(performance);

/** Node's timers have methods; those of browsers are numbers. */
export type TimerHandle = ReturnType<typeof setTimeout>;

/** Sets whether a timer keeps Node's process alive. */
export const keepsAlive = (handle: TimerHandle, keeps: boolean): void => {
  if (typeof handle === 'object') handle[keeps ? 'ref' : 'unref']();
};

export const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));
