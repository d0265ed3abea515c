// The part of `createServer` that is the same on every platform.
import type { Platform } from '../platform/platform.js';
import { TrilithError } from '../store/errors.js';
import type { EngineSettings } from '../store/options.js';
import type { Backend } from './backend.js';
import { serverSettingsOf, type ServerOptions } from './options.js';
import { Server, type Listen } from './server.js';

const CLOSE_TIMEOUT_MS = 30_000;
/** A timer with a longer delay fires at once. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;

/** The checked arguments of `createServer`. */
export interface Config {
  /** Its `worker` is the one to run the engine in, if any. */
  platform: Platform;
  settings: EngineSettings;
  closeTimeoutMs: number;
  onNotice(notice: string): void;
}

const configOf = (platform: Platform, name: string | undefined, options: ServerOptions): Config => {
  const settings = serverSettingsOf(platform, name, options);
  const { worker = settings.storage !== 'memory', closeTimeoutMs = CLOSE_TIMEOUT_MS, onNotice = console.warn } = options;
  if (!(closeTimeoutMs > 0)) throw new TrilithError('invalid', `closeTimeoutMs must be greater than 0, got ${closeTimeoutMs}`);
  return {
    platform: worker === true ? platform : { ...platform, worker: worker || undefined },
    settings,
    closeTimeoutMs: Math.min(closeTimeoutMs, MAX_TIMEOUT_MS),
    onNotice,
  };
};

export const create = async (
  platform: Platform,
  name: string | undefined,
  options: ServerOptions,
  open: (config: Config) => Promise<Backend>,
  listen?: Listen,
): Promise<Server> => {
  const config = configOf(platform, name, options);
  const { signal } = options;
  signal?.throwIfAborted();
  const backend = await open(config).catch((error: unknown) => {
    throw TrilithError.from(error);
  });
  const server = new Server(backend, listen, config.closeTimeoutMs);
  if (signal?.aborted) await server.close();
  signal?.throwIfAborted();
  return server;
};
