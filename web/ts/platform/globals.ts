// Types that TypeScript declares only in its libraries for browsers. Declarations that an app's compiler can reach name
// these aliases, so that they also hold in a Node project without `"lib": ["dom"]`, and add no globals to it.

type Globals = typeof globalThis;

/** `WebAssembly.Module`. */
export type WasmModule = Globals extends { WebAssembly: { Module: { prototype: infer T } } } ? T : object;

/** What the package uses of a `WebAssembly.Memory`. */
export interface WasmMemory {
  readonly buffer: ArrayBuffer;
}

/** `WebAssembly.Exports`. */
export type WasmExports = Globals extends { WebAssembly: { Instance: { prototype: { exports: infer T } } } } ? T : object;

/** A browser's `Worker`. */
export type WebWorker = Globals extends { Worker: { prototype: infer T } } ? T : never;
