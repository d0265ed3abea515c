// Real timers and the real monotonic clock, so that a test's fake timers cannot stall a store or a server.
import { builtin } from './builtins.js';

export const setTimeout = /* @__PURE__ */ builtin('setTimeout');
export const clearTimeout = /* @__PURE__ */ builtin('clearTimeout');
export const setInterval = /* @__PURE__ */ builtin('setInterval');
export const clearInterval = /* @__PURE__ */ builtin('clearInterval');
export const queueMicrotask = /* @__PURE__ */ builtin('queueMicrotask');
/** Undefined in browsers. */
const setImmediate: ((callback: () => void) => unknown) | undefined = /* @__PURE__ */ builtin('setImmediate', 'timers');

const performance = /* @__PURE__ */ builtin('performance');
export const elapsedMs: () => number = /* @__PURE__ */ performance.now.bind(performance);

/** Node's timers have methods; those of browsers are numbers. */
export type TimerHandle = ReturnType<typeof setTimeout>;

/** Sets whether a timer keeps Node's process alive. */
export const keepsAlive = (handle: TimerHandle, keeps: boolean): void => {
  if (typeof handle === 'object') handle[keeps ? 'ref' : 'unref']();
};

export const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

/** Calls `callback` after the event loop has polled for I/O. */
export const nextTurn = (callback: () => void): void => {
  if (setImmediate) {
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
