// Options that take a browser's types. Compiled by ../types.mjs, never run.
import { open } from 'trilith';

await open('name', { worker: () => new Worker('worker.js'), wasm: await WebAssembly.compileStreaming(fetch('module.wasm')) });
// @ts-expect-error: that is no worker
await open('name', { worker: () => ({}) });
