// A page or worker with the server's module. It names no worker, or bundlers would find a cycle in the worker's imports.
import { page } from '../platform/page.js';
import type { Platform } from '../platform/platform.js';
import { redisWasmUrl } from './wasm-url.js';

export const realm: Platform = { ...page, wasm: redisWasmUrl, worker: undefined };
