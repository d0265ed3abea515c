// What the entry points for Node need to start a server.
import { redisModule } from '../assets/node/redis-module.js';
import { node } from '../platform/node.js';
import type { Platform } from '../platform/platform.js';

export const nodeServer: Platform = { ...node, wasm: redisModule };
