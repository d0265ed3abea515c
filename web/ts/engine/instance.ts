// An instance of a wasm module. Each store has its own, so that one that panics takes no other with it.
import { builtin, TextDecoder, TextEncoder } from '../platform/builtins.js';
import type { WasmExports, WasmMemory, WasmModule } from '../platform/globals.js';
import { clearInterval, clearTimeout, elapsedMs, nextTurn, queueMicrotask, setInterval, setTimeout, sleep } from '../platform/timers.js';
import { TrilithError } from '../store/errors.js';

/** What the engine may call into from outside a call of ours: tasks, timers, events, finalisers. */
const ENTERED = /closures_____invoke|closure_destroy|destroy_closure|_free$/;

/** What those give when the instance has ended: the glue looks into what several values would be. */
const NO_VALUES: readonly unknown[] = [];

/** What the glue of each of our modules has. */
interface AnyInstance {
  default(options: { module_or_path: WasmModule }): Promise<{ memory: WasmMemory }>;
  onPanic(callback: (message: string) => void): void;
}

export type MakeInstance<I> = (guarded: (exports: WasmExports) => WasmExports, globals: object) => I;

export interface Loaded<I> {
  instance: I;
  memory: WasmMemory;
  /** Stops the instance as a panic does: none of its code runs again. */
  end(message: string): void;
}

/** How long to wait in all until closed stores have been collected, more or less. */
const ROOM_PATIENCE_MS = 2_000;

/** Browsers have addresses for about a hundred instances; those of a closed store are free once it is collected. */
const inRoom = async <T>(make: () => Promise<T>): Promise<T> => {
  for (let pauseMs = 10; ; pauseMs *= 2) {
    try {
      return await make();
    } catch (cause) {
      if (!(cause instanceof RangeError && /memory/i.test(cause.message))) throw cause;
      if (pauseMs > ROOM_PATIENCE_MS / 2) throw new TrilithError('failed', cause.message, { reason: 'memory', cause });
    }
    await sleep(pauseMs);
  }
};

const isTrap = (error: unknown): boolean =>
  error instanceof WebAssembly.RuntimeError || (error instanceof RangeError && /call stack/i.test(error.message));

/** What the glue code uses in place of globals that a test environment may fake or lack. Keys expire by the application's `Date`. */
const glueGlobals = (): object => ({
  Date: { now: (): number => Date.now() },
  performance: { now: elapsedMs },
  setTimeout,
  clearTimeout,
  setInterval,
  clearInterval,
  setImmediate: nextTurn,
  queueMicrotask,
  MessageChannel: builtin('MessageChannel', 'worker_threads'),
  TextEncoder,
  TextDecoder,
});

/** Creates an instance. `onEnd` is called once if it panics or traps, which ends it. `clock` replaces the globals for time. */
export const instantiate = async <I extends AnyInstance>(
  makeInstance: MakeInstance<I>,
  module: WasmModule,
  onEnd: (message: string) => void,
  clock?: object,
): Promise<Loaded<I>> => {
  let ended = false;
  const end = (message: string): void => {
    if (ended) return;
    ended = true;
    onEnd(message);
  };
  const guarded = (exports: WasmExports): WasmExports => {
    const all: Record<string, WebAssembly.ExportValue> = { ...exports };
    for (const [name, value] of Object.entries(exports)) {
      if (typeof value !== 'function') continue;
      const isEntered = ENTERED.test(name);
      all[name] = (...args: unknown[]): unknown => {
        if (ended) {
          if (isEntered) return NO_VALUES;
          throw new TrilithError('poisoned', 'the engine panicked');
        }
        try {
          return (value as (...args: unknown[]) => unknown)(...args);
        } catch (error) {
          if (!isTrap(error)) throw error;
          end((error as Error).message);
          if (isEntered) return NO_VALUES;
          throw new TrilithError('poisoned', `the engine panicked (${(error as Error).message})`, { cause: error });
        }
      };
    }
    return all;
  };
  return inRoom(async () => {
    const instance = makeInstance(guarded, { ...glueGlobals(), ...clock });
    const { memory } = await instance.default({ module_or_path: module });
    instance.onPanic(end);
    return { instance, memory, end };
  });
};
