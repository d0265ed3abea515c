// Sync access handles, and how to close them once their files are deleted.
//
// In Chromium, closing a handle blocks the worker forever if no file exists at its path, and the path stays locked even
// after the worker has ended. So an empty file has to stand in while the handle is closed.
import { elapsedMs, sleep } from '../platform/timers.js';

/** Only workers have these, so the types for pages do not. */
export interface AccessHandle {
  getSize(): number;
  read(into: Uint8Array, from: { at: number }): number;
  write(bytes: Uint8Array, to: { at: number }): number;
  truncate(length: number): void;
  flush(): void;
  close(): void;
}

interface WorkerFileHandle extends FileSystemFileHandle {
  createSyncAccessHandle(): Promise<AccessHandle>;
}

/** An open handle, and the path of its file from the root of the file system. */
export type OpenFile = [handle: AccessHandle, path: string];

const LOCK_ATTEMPTS = 3;
const RETRY_MS = 30;
/** How long the browser may take to delete a store's directory, and then whatever it deletes with it. */
const DELETION_TIMEOUT_MS = 1000;
const DELETION_SETTLE_MS = 200;

export const openHandle = async (directory: FileSystemDirectoryHandle, name: string, create: boolean): Promise<AccessHandle> =>
  ((await directory.getFileHandle(name, { create })) as WorkerFileHandle).createSyncAccessHandle();

const createParent = async (root: FileSystemDirectoryHandle, path: string): Promise<[FileSystemDirectoryHandle, string]> => {
  const parts = path.split('/');
  const name = parts.pop()!;
  let directory = root;
  for (const part of parts) directory = await directory.getDirectoryHandle(part, { create: true });
  return [directory, name];
};

/** Removes a file and the directories that it leaves empty, unless they are in use. */
const prune = async (root: FileSystemDirectoryHandle, path: string): Promise<void> => {
  const [name = '', ...rest] = path.split('/');
  if (rest.length > 0) await prune(await root.getDirectoryHandle(name), rest.join('/'));
  await root.removeEntry(name).catch(() => {});
};

const closeOverStandIn = async (root: FileSystemDirectoryHandle, [handle, path]: OpenFile): Promise<void> => {
  const [directory, name] = await createParent(root, path);
  const exists = await directory.getFileHandle(name).then(() => true, () => false);
  await directory.getFileHandle(name, { create: true });
  handle.close();
  if (!exists) await prune(root, path);
};

/** Creating a file meanwhile would make the deletion fail. The wait times out if another store has the path already. */
export const untilDeleted = async (directory: FileSystemDirectoryHandle): Promise<void> => {
  const exists = (): Promise<boolean> => directory.keys().next().then(() => true, () => false);
  for (const endMs = elapsedMs() + DELETION_TIMEOUT_MS; elapsedMs() < endMs && (await exists()); ) await sleep(RETRY_MS);
  await sleep(DELETION_SETTLE_MS);
};

/**
 * Closes the handles of a store whose directory was deleted. The stand-ins exist only while this holds the new lock file, so
 * another store never sees them. Rejects if another store keeps that lock, which the old handles then do not block.
 */
export const closeDeleted = async ([oldLock, lockPath]: OpenFile, files: OpenFile[]): Promise<void> => {
  const root = await navigator.storage.getDirectory();
  const [directory, name] = await createParent(root, lockPath);
  await directory.getFileHandle(name, { create: true });
  oldLock.close();
  let lock: AccessHandle | undefined;
  for (let attempt = 1; !lock; attempt++) {
    try {
      lock = await openHandle(directory, name, true);
    } catch (error) {
      if (attempt === LOCK_ATTEMPTS) throw error;
      await sleep(RETRY_MS * attempt ** 2);
    }
  }
  try {
    for (const file of files) await closeOverStandIn(root, file);
  } finally {
    lock.close();
  }
  await prune(root, lockPath);
};
