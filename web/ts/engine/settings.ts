// Checks the options of a store, and converts them for its module.
import { DatabaseOwner, isOpenWithoutLock } from '../host/database-owner.js';
import type { Platform } from '../platform/platform.js';
import { checkChoice, checkProperties } from '../store/arguments.js';
import { TrilithError } from '../store/errors.js';
import { OPEN_OPTIONS, type EngineSettings, type OpenOptions } from '../store/options.js';
import type { KeyForm } from '../store/reader.js';
import type { StoreOptions } from '../wasm/types.js';
import type { Ownership } from './ownership.js';

const OPEN_TIMEOUT_MS = 10_000;

export const settingsOf = (platform: Platform, name: string, options: OpenOptions<unknown, KeyForm>): EngineSettings => {
  if (typeof name !== 'string' || name === '') throw new TrilithError('invalid', 'the store name must be a non-empty string');
  checkProperties(options, OPEN_OPTIONS, 'options');
  const storage = options.storage ?? platform.defaultStorage();
  if (!platform.storages.includes(storage)) {
    const those = platform.storages.map((one) => JSON.stringify(one)).join(', ');
    throw new TrilithError('invalid', `storage ${JSON.stringify(storage)} is not available here (available: ${those})`);
  }
  const { durability = 'everysec', wasm, memoryBytes, memtableBytes, largeValueBytes } = options;
  checkChoice('durability', durability, ['always', 'everysec', 'no']);
  checkChoice('keys', options.keys, ['string', 'bytes']);
  checkChoice('shared', options.shared, [true, false]);
  if (typeof options.worker !== 'function') checkChoice('worker', options.worker, [true, false]);
  const isInBrowser = storage !== 'memory' && storage !== 'files';
  const [shared, sharedInProcess] = [isInBrowser && options.shared !== false, !isInBrowser && options.shared === true];
  const openTimeoutMs = options.openTimeoutMs ?? OPEN_TIMEOUT_MS;
  return { name, storage, durability, shared, sharedInProcess, wasm, memoryBytes, memtableBytes, largeValueBytes, openTimeoutMs };
};

const defined = <T extends object>(options: T): { [P in keyof T]?: Exclude<T[P], undefined> } =>
  Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined)) as never;

type Releases = (() => void)[];

const storageOf = async (platform: Platform, settings: EngineSettings, ownership: Ownership, releases: Releases) => {
  const { name, storage } = settings;
  if (storage === 'memory') return 'memory' as const;
  if (storage !== 'indexeddb') return { files: platform.files(settings, ownership) };
  if (await isOpenWithoutLock(name)) {
    const why = 'sharing it needs Web Locks, which browsers provide only on https:// and localhost';
    throw new TrilithError('locked', `the store "${name}" is already open in another tab, or elsewhere in this one, and ${why}`);
  }
  const observer = new DatabaseOwner(name, ownership);
  releases.push(() => { observer.release(); });
  return { indexedDB: name, observer };
};

/** The options for one instance of a module, which cannot be reused. What releases its storage is added to `releases`. */
export const storeOptionsOf = async (platform: Platform, settings: EngineSettings, ownership: Ownership, releases: Releases): Promise<StoreOptions> => {
  const { durability, memoryBytes, memtableBytes, largeValueBytes, openTimeoutMs } = settings;
  const storage = await storageOf(platform, settings, ownership, releases);
  return { storage, sync: durability, openTimeoutMs, releases, ...defined({ memoryBytes, memtableBytes, largeValueBytes }) };
};
