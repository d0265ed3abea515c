// A Redis server in Node.
import { node } from './platform/node.js';
import { Engine } from './redis/engine.js';
import { listen } from './redis/listen.js';
import { serverSettingsOf, type CreateServer } from './redis/options.js';
import { Server } from './redis/server.js';
import { redisWasmUrl } from './redis/wasm-url.js';

export * from './redis/api.js';

/** Starts a server, with its data in the directory `name`, or without a name in memory. */
export const createServer: CreateServer = async (name, options = {}) => {
  const platform = { ...node, wasm: redisWasmUrl };
  return new Server(await Engine.open(platform, serverSettingsOf(platform, name, options)), listen);
};
