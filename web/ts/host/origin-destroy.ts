// Deletes a store in IndexedDB or in the origin's private files. Needs neither the wasm module nor a store that opens.
import { clearTimeout, elapsedMs, setTimeout } from '../platform/timers.js';
import { TrilithError } from '../store/errors.js';
import type { EngineSettings } from '../store/options.js';
import { namesOf, serverNamesOf } from '../tabs/protocol.js';
import { isOpenWithoutLock } from './database-owner.js';
import { IDENTITY_FILE } from './opfs-guard.js';

/** How long the browser may take to release the locks of a worker or a page that has ended. */
const RELEASE_MS = 1000;
const RETRY_MS = 50;
/** The object stores of a store's database. */
const OBJECT_STORES = ['store', 'objects', 'rows'];

const inUse = (name: string): TrilithError => new TrilithError('locked', `cannot delete the store "${name}": it is open`);
const isNamed = (error: unknown, name: string): boolean => (error as Error | undefined)?.name === name;

/** Runs `work` with a Web Lock, where there are any. */
const withLock = async (lock: string, { name }: EngineSettings, work: () => Promise<void>): Promise<void> => {
  if (typeof navigator === 'undefined' || !('locks' in navigator)) return work();
  const signal = AbortSignal.timeout(RELEASE_MS);
  try {
    await navigator.locks.request(lock, { signal }, work);
  } catch (error) {
    throw signal.aborted && error === signal.reason ? inUse(name) : error;
  }
};

const resultOf = (request: IDBOpenDBRequest, timeoutMs: number): Promise<IDBDatabase> =>
  new Promise((resolve, reject) => {
    const timer = setTimeout(() => {
      request.onsuccess = () => { (request.result as IDBDatabase | undefined)?.close(); };
      reject(new TrilithError('locked', 'timed out deleting the IndexedDB database', { reason: 'blocked' }));
    }, timeoutMs);
    request.onsuccess = () => {
      clearTimeout(timer);
      resolve(request.result);
    };
    request.onerror = (event) => {
      event.preventDefault();
      clearTimeout(timer);
      reject(request.error!);
    };
  });

const destroyDatabase = async ({ name, openTimeoutMs }: EngineSettings): Promise<void> => {
  if (await isOpenWithoutLock(name)) throw inUse(name);
  const opening = indexedDB.open(name);
  // There is none, and none is to be created.
  opening.onupgradeneeded = () => { opening.transaction?.abort(); };
  let database: IDBDatabase;
  try {
    database = await resultOf(opening, openTimeoutMs);
  } catch (error) {
    if (isNamed(error, 'AbortError')) return;
    throw error;
  }
  const isStore = OBJECT_STORES.every((store) => database.objectStoreNames.contains(store));
  database.close();
  if (!isStore) throw new TrilithError('invalid', `IndexedDB database "${name}" is not a Trilith store`);
  await resultOf(indexedDB.deleteDatabase(name), openTimeoutMs);
};

/** An open store holds its file LOCK~0, which then cannot be removed. */
const removeLock = async (directory: FileSystemDirectoryHandle, name: string): Promise<void> => {
  for (const until = elapsedMs() + RELEASE_MS; ; ) {
    try {
      return await directory.removeEntry('LOCK~0');
    } catch (error) {
      if (isNamed(error, 'NotFoundError')) return;
      if (!isNamed(error, 'NoModificationAllowedError')) throw error;
      if (elapsedMs() > until) throw inUse(name);
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
};

const destroyFiles = async ({ name }: EngineSettings): Promise<void> => {
  const parts = name.split('/');
  let parent = await navigator.storage.getDirectory();
  let directory = parent;
  try {
    for (const part of parts) [parent, directory] = [directory, await directory.getDirectoryHandle(part)];
  } catch (error) {
    if (isNamed(error, 'NotFoundError')) return;
    throw error;
  }
  const found: string[] = [];
  for await (const entry of directory.keys()) found.push(entry);
  const manifests = found.filter((entry) => /^META~[01]$/.test(entry));
  const numbered = found.filter((entry) => /^\d{6,}\.(table|segment)~\d+$/.test(entry));
  if (manifests.length + numbered.length === 0) return;
  await removeLock(directory, name);
  // The manifest first: after a crash what is left fails to open, instead of opening with some of its keys.
  for (const entry of [...manifests, ...found.filter((one) => one === 'archive' || IDENTITY_FILE.test(one)), ...numbered]) {
    await directory.removeEntry(entry, { recursive: true }).catch((error: unknown) => {
      // The store that was closed last may still have been removing it.
      if (!isNamed(error, 'NotFoundError')) throw error;
    });
  }
  // It stays if it holds other files, or other stores.
  await parent.removeEntry(parts.at(-1)!).catch(() => {});
};

/** Tabs that share a store or a server hold its owner's lock or wait for it. One that has it alone holds the storage's own lock. */
export const destroyInOrigin = (settings: EngineSettings): Promise<void> =>
  withLock(namesOf(settings).owner, settings, () =>
    withLock(serverNamesOf(settings).owner, settings, () =>
      settings.storage === 'opfs' ? destroyFiles(settings) : withLock(`trilith:${settings.name}`, settings, () => destroyDatabase(settings))));
