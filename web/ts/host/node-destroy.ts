// Deletes a store in a directory of Node's. Only the store's own files are removed: the directory may hold others.
import * as fs from 'node:fs';
import { rm } from 'node:fs/promises';
import * as path from 'node:path';
import { TrilithError } from '../store/errors.js';
import { Lock, orMissing } from './lock.js';
import { syncDirectory } from './node-fs.js';

const MANIFEST_MAGIC = 'TRILMETA';
const NUMBERED = /^\d{6,}\.(table|segment)(\.new)?$/;
/** What a store keeps in `archive`. The rest of that directory belongs to a server, or to the user. */
const ARCHIVED = ['reserve', 'warm', 'import.rdb'];

const lockOf = (directory: string): Lock => {
  try {
    return new Lock(directory);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    throw code === 'ELOCKED' ? new TrilithError('locked', `cannot delete the store: ${message}`) : error;
  }
};

const hasManifest = (directory: string): boolean => {
  const file = path.join(directory, 'META');
  return orMissing(() => fs.statSync(file).isFile() && fs.readFileSync(file, 'latin1').startsWith(MANIFEST_MAGIC)) ?? false;
};

const removeIfEmpty = (directory: string): void => {
  try {
    fs.rmdirSync(directory);
  } catch {
    // It holds other files, is a link or a mount point, or is gone.
  }
};

export const destroyDirectory = async (directory: string): Promise<void> => {
  const found = orMissing(() => fs.readdirSync(directory)) ?? [];
  // A checkpoint has no lock file, and a store that is damaged or half deleted no manifest.
  const wasOpened = found.includes('LOCK') && found.some((name) => name === 'META' || NUMBERED.test(name));
  if (!wasOpened && !hasManifest(directory)) return;
  const remove = (name: string): Promise<void> => rm(path.join(directory, name), { force: true });
  const lock = lockOf(directory);
  try {
    // The manifest first: after a crash what is left fails to open, instead of opening with some of its keys.
    await remove('META');
    await remove('META.new');
    syncDirectory(directory);
    for (const name of ARCHIVED) await rm(path.join(directory, 'archive', name), { force: true, recursive: true });
    removeIfEmpty(path.join(directory, 'archive'));
    for (const name of fs.readdirSync(directory)) if (NUMBERED.test(name)) await remove(name);
    syncDirectory(directory);
    // While it is held, or it might be the lock of the next store here. Windows removes no file that is open.
    if (process.platform !== 'win32') await remove('LOCK');
  } finally {
    lock.release();
  }
  if (process.platform === 'win32') await remove('LOCK').catch(() => {});
  removeIfEmpty(directory);
};
