// A Redis server in a browser.
import { page } from './platform/page.js';
import { elapsedMs, setTimeout } from './redis/clock.js';
import { Engine } from './redis/engine.js';
import { serverSettingsOf, type CreateServer } from './redis/options.js';
import { Server } from './redis/server.js';
import { redisWasmUrl } from './redis/wasm-url.js';
import { isTrilithError } from './store/errors.js';

export * from './redis/api.js';

/** After a reload, the browser may take a moment to release the locks of the old page. */
const LOCK_TIMEOUT_MS = 5_000;
const RETRY_MS = 100;

/** Starts a server, with its data in the store `name`, or without a name in memory. */
export const createServer: CreateServer = async (name, options = {}) => {
  const platform = { ...page, wasm: redisWasmUrl, worker: undefined };
  const settings = serverSettingsOf(platform, name, options);
  for (let deadlineMs: number | undefined; ; ) {
    try {
      return new Server(await Engine.open(platform, settings), undefined);
    } catch (error) {
      deadlineMs ??= elapsedMs() + LOCK_TIMEOUT_MS;
      if (!isTrilithError(error, 'locked') || elapsedMs() > deadlineMs) throw error;
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
};
