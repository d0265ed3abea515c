// A Redis server in Node.
import { create } from './redis/create.js';
import { Engine } from './redis/engine.js';
import { listen } from './redis/listen.js';
import { nodeServer } from './redis/node.js';
import type { CreateServer } from './redis/options.js';

export * from './redis/api.js';

/** Starts a server, with its data in the directory `name`, or without a name in memory. */
export const createServer: CreateServer = (name, options = {}) =>
  create(nodeServer, name, options, ({ platform, settings }) => Engine.open(platform, settings), listen);
