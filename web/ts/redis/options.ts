// The arguments of `createServer`.
import { settingsOf } from '../engine/settings.js';
import type { Platform } from '../platform/platform.js';
import { checkProperties } from '../store/arguments.js';
import { TrilithError } from '../store/errors.js';
import type { EngineSettings, OpenOptions } from '../store/options.js';
import type { Server } from './server.js';

const STORE_OPTIONS = ['storage', 'durability', 'worker', 'shared', 'wasm', 'openTimeoutMs', 'closeTimeoutMs', 'onNotice', 'signal'] as const;
const DEFAULT_MEMORY_BYTES = 128 << 20;
/** A module can address 4 GiB, and requests and scripts need their share. */
const MAX_MEMORY_BYTES = 1 << 30;

/** Options for `createServer`. Unknown options are rejected with `invalid`. A custom `worker` runs `trilith/redis/worker`. */
export interface ServerOptions extends Pick<OpenOptions<unknown>, (typeof STORE_OPTIONS)[number]> {
  /** The memory budget in bytes, up to 1 GiB. Defaults to 128 MiB. Data beyond it is read from storage. */
  memoryBytes?: number | undefined;
}

/**
 * Starts a server.
 *
 * @param name The name of its store; in Node, the path of a directory. Without a name the data is kept in memory.
 * @throws {TrilithError} as `open` does
 */
export type CreateServer = (name?: string, options?: ServerOptions) => Promise<Server>;

export const serverSettingsOf = (platform: Platform, name: string | undefined, options: ServerOptions): EngineSettings => {
  if (typeof name === 'object') throw new TrilithError('invalid', 'options are the second argument, as in createServer(undefined, options)');
  checkProperties(options, [...STORE_OPTIONS, 'memoryBytes'], 'options');
  const { memoryBytes = DEFAULT_MEMORY_BYTES, storage = name === undefined ? 'memory' : undefined } = options;
  if (memoryBytes > MAX_MEMORY_BYTES) throw new TrilithError('invalid', `the memory budget must be at most 1 GiB, got ${memoryBytes} bytes`);
  const settings = settingsOf(platform, name ?? (storage === 'memory' ? storage : ''), { ...options, storage, memoryBytes });
  return name === undefined ? { ...settings, sharedInProcess: false } : settings;
};
