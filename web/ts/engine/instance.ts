// An instance of a wasm module. Each store has its own, so that one that panics takes no other with it.
import type { WasmExports, WasmMemory, WasmModule } from '../platform/globals.js';
import { TrilithError } from '../store/errors.js';

/** A source for the WebAssembly module: a URL (or a path, in Node), its bytes, a `Response`, or a compiled module. */
export type WasmSource = string | URL | ArrayBuffer | Uint8Array | Response | WasmModule;

/** What the engine may call into from outside a call of ours: tasks, timers, events, finalisers. */
const ENTERED = /closures_____invoke|closure_destroy|destroy_closure|_free$/;

/** What those give when the instance has ended: the glue looks into what several values would be. */
const NO_VALUES: readonly unknown[] = [];

/** What the glue of each of our modules has. */
interface AnyInstance {
  default(options: { module_or_path: WasmModule }): Promise<{ memory: WasmMemory }>;
  onPanic(callback: (message: string) => void): void;
}

export type MakeInstance<I> = (guarded: (exports: WasmExports) => WasmExports) => I;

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
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
};

const isTrap = (error: unknown): boolean =>
  error instanceof WebAssembly.RuntimeError || (error instanceof RangeError && /call stack/i.test(error.message));

const compile = async (source: Exclude<WasmSource, string | URL>): Promise<WasmModule> => {
  if (source instanceof WebAssembly.Module) return source;
  // Checked first, as Node loads its HTTP client when `Response` is read.
  if (ArrayBuffer.isView(source)) return WebAssembly.compile(source as BufferSource);
  if (!(typeof Response === 'function' && source instanceof Response)) return WebAssembly.compile(source as BufferSource);
  if (!source.ok) throw new Error(`${source.url} returned HTTP ${source.status}`);
  const isTyped = source.headers.get('content-type')?.startsWith('application/wasm') ?? false;
  // A page that resumes needs the response again.
  const response = source.clone();
  return isTyped ? WebAssembly.compileStreaming(response) : WebAssembly.compile(await response.arrayBuffer());
};

type Read = (address: string | URL) => Promise<Response | Uint8Array>;

/** By their addresses: compiling takes longer than anything else that opening a store does. */
const compiled = new Map<string, Promise<WasmModule>>();

const moduleAt = (address: string | URL, read: Read): Promise<WasmModule> => {
  const known = compiled.get(String(address));
  if (known) return known;
  const module = read(address).then(compile);
  compiled.set(String(address), module);
  // The next to ask tries again.
  module.catch(() => compiled.delete(String(address)));
  return module;
};

/**
 * The compiled module.
 *
 * @throws {TrilithError} `failed`
 */
export const moduleOf = async (source: WasmSource, read: Read): Promise<WasmModule> => {
  try {
    return await (typeof source === 'string' || source instanceof URL ? moduleAt(source, read) : compile(source));
  } catch (cause) {
    const what = source instanceof URL || typeof source === 'string' ? ` from ${source}` : '';
    const said = cause instanceof Error ? cause.message : String(cause);
    const message = `cannot load the WebAssembly module${what} (${said}); set options.wasm to its location`;
    throw new TrilithError('failed', message, { cause });
  }
};

/** A fresh instance. `onEnd` is told once if it panics or traps; nothing of it may be called from then on. */
export const instantiate = async <I extends AnyInstance>(
  makeInstance: MakeInstance<I>,
  module: WasmModule,
  onEnd: (message: string) => void,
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
    const instance = makeInstance(guarded);
    const { memory } = await instance.default({ module_or_path: module });
    instance.onPanic(end);
    return { instance, memory, end };
  });
};
