// A page or worker with the server's module. It names no worker, or bundlers would find a cycle in the worker's imports.
import { redisModule } from '../assets/redis-module.js';
import { page } from '../platform/page.js';
import type { Platform } from '../platform/platform.js';

export const realm: Platform = { ...page, wasm: redisModule, worker: undefined };
