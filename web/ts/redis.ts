// A Redis server in a browser.
import { page } from './platform/page.js';
import { Engine } from './redis/engine.js';
import { serverSettingsOf, type CreateServer } from './redis/options.js';
import { Server } from './redis/server.js';
import { redisWasmUrl } from './redis/wasm-url.js';

export * from './redis/api.js';

/** Starts a server, with its data in the store `name`, or without a name in memory. */
export const createServer: CreateServer = async (name, options = {}) => {
  const platform = { ...page, wasm: redisWasmUrl, worker: undefined };
  return new Server(await Engine.open(platform, serverSettingsOf(platform, name, options)), undefined);
};
