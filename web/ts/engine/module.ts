// Loads and compiles WebAssembly modules.
import { nodeModule } from '../platform/builtins.js';
import type { WasmModule } from '../platform/globals.js';
import { TrilithError } from '../store/errors.js';

/** A source for the WebAssembly module: a URL (or a path, in Node), its bytes, a `Response`, or a compiled module. */
export type WasmSource = string | URL | ArrayBuffer | Uint8Array | Response | WasmModule;

/** How a platform obtains a module. */
export interface ModuleLoader {
  /** Returns the module that ships with the package. */
  wasm: () => WasmSource | Promise<WasmSource>;
  read(address: string | URL): Promise<Response | Uint8Array>;
}

/** Reads a URL in a browser, or in jsdom, which runs the browser's code on files. */
export const readUrl = async (address: string | URL): Promise<Response | Uint8Array> => {
  const fs = String(address).startsWith('file:') ? nodeModule('fs') : undefined;
  return fs ? fs.readFileSync(new URL(address)) : fetch(address);
};

const isAddress = (source: WasmSource): source is string | URL => typeof source === 'string' || source instanceof URL;

const compile = async (source: Exclude<WasmSource, string | URL>): Promise<WasmModule> => {
  if (source instanceof WebAssembly.Module) return source;
  // Checked first, as Node loads its HTTP client when `Response` is read.
  if (ArrayBuffer.isView(source)) return WebAssembly.compile(source as BufferSource);
  if (!(typeof Response === 'function' && source instanceof Response)) return WebAssembly.compile(source as BufferSource);
  if (!source.ok) throw new Error(`HTTP status ${source.status}`);
  const isTyped = source.headers.get('content-type')?.startsWith('application/wasm') ?? false;
  // A page that resumes needs the response again.
  const response = source.clone();
  return isTyped ? WebAssembly.compileStreaming(response) : WebAssembly.compile(await response.arrayBuffer());
};

const load = async (locate: ModuleLoader['wasm'], loader: ModuleLoader): Promise<WasmModule> => {
  let origin = '';
  try {
    const source = await locate();
    if (!isAddress(source)) return await compile(source);
    origin = ` from ${String(source)}`;
    return await compile(await loader.read(source));
  } catch (cause) {
    const { message = String(cause) } = Object(cause) as Partial<Error>;
    const reason = /Content Security/i.test(message) ? 'policy' : 'module';
    throw new TrilithError('failed', `cannot load the WebAssembly module${origin} (${message})`, { reason, cause });
  }
};

/** By address, or by the function that returns a packaged module. Compiling is the slowest part of opening a store. */
const compiled = new Map<string | ModuleLoader['wasm'], Promise<WasmModule>>();

/**
 * Returns the compiled form of `source`, or of the packaged module if there is none.
 *
 * @throws {TrilithError} `failed`
 */
export const moduleOf = (source: WasmSource | undefined, loader: ModuleLoader): Promise<WasmModule> => {
  if (source && !isAddress(source)) return load(() => source, loader);
  const key = source ? String(source) : loader.wasm;
  const known = compiled.get(key);
  if (known) return known;
  const module = load(source ? () => source : loader.wasm, loader);
  compiled.set(key, module);
  module.catch(() => compiled.delete(key));
  return module;
};
