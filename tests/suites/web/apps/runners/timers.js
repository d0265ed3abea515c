/** Jest's and Vitest's fake timers have the same interface. */
export const timers = globalThis.vi ?? jest;
