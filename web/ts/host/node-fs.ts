// Files in a directory of Node's: the host of a store, see `FileHost` in the types. The layout is that of the native
// store, so that each opens what the other has written. Only the hosts for Node import anything of Node's.
import * as fs from 'node:fs';
import * as path from 'node:path';
import { Ownership } from '../engine/ownership.js';
import type { FileHost, FileHostContents } from '../wasm/types.js';
import { Lock, orMissing } from './lock.js';
import { DirectoryGuard } from './node-guard.js';

const META = 'META';
const META_NEW = 'META.new';
const ARCHIVE_DEPTH_MAX = 4;
const SHARING_ADVICE = ' (callers in one thread can share it if each passes the option shared: true)';

/** The errors of a file system that cannot sync directories. */
const SYNC_UNSUPPORTED = ['EINVAL', 'ENOSYS', 'ENOTSUP'];
let hasWarnedOfSync = false;

export const syncDirectory = (directory: string): void => {
  // Windows cannot, and need not.
  if (process.platform === 'win32') return;
  const handle = fs.openSync(directory, 'r');
  try {
    fs.fsyncSync(handle);
  } catch (error) {
    if (!SYNC_UNSUPPORTED.includes((error as { code?: string }).code ?? '')) throw error;
    if (!hasWarnedOfSync) {
      console.warn('trilith: the file system cannot sync directories; new and renamed files may not survive a power loss');
    }
    hasWarnedOfSync = true;
  } finally {
    fs.closeSync(handle);
  }
};

const makeDirectory = (directory: string): void => {
  if (fs.existsSync(directory)) return;
  const above = path.dirname(directory);
  makeDirectory(above);
  fs.mkdirSync(directory, { recursive: true });
  syncDirectory(above);
};

const writeAll = (handle: number, bytes: Uint8Array, offset: number): void => {
  for (let at = 0; at < bytes.length; ) {
    at += fs.writeSync(handle, bytes, at, bytes.length - at, offset + at);
  }
};

/** The files in a directory of Node's. */
export class NodeFiles implements FileHost {
  readonly #directory: string;
  readonly #ownership: Ownership;
  #lock: Lock | undefined;
  #guard: DirectoryGuard | undefined;
  readonly #handles = new Set<number>();

  /** The files in `directory`, which is made when they are loaded. */
  constructor(directory: string, ownership = new Ownership(undefined)) {
    this.#ownership = ownership;
    this.#directory = path.resolve(directory);
  }

  #path(name: string): string {
    return path.join(this.#directory, ...name.split('/'));
  }

  /** The path of a file that is about to be opened, renamed or removed. Throws if it leads into another store. */
  #checkedPath(name: string): string {
    if (!this.#lock) throw new Error('the storage has been released');
    this.#guard?.check();
    this.#lock.check();
    return this.#path(name);
  }

  load(): FileHostContents {
    makeDirectory(this.#directory);
    this.#lock = new Lock(this.#directory, SHARING_ADVICE);
    try {
      // Windows neither deletes nor moves a directory with an open file.
      if (process.platform !== 'win32') this.#guard = new DirectoryGuard(this.#directory, this.#lock.file, this.#ownership);
      for (const name of fs.readdirSync(this.#directory)) {
        if (name === META_NEW || /^\d{6,}\.(table|segment)\.new$/.test(name)) fs.rmSync(this.#checkedPath(name));
      }
      const files: FileHostContents['files'] = [];
      this.#list('', 0, files);
      const contents: FileHostContents = { files };
      const meta = orMissing(() => fs.readFileSync(this.#path(META)));
      if (meta) contents.meta = new Uint8Array(meta);
      const boot = orMissing(() => fs.readFileSync('/proc/sys/kernel/random/boot_id', 'latin1'));
      if (boot !== undefined) contents.boot = boot.trim().replaceAll('-', '');
      return contents;
    } catch (error) {
      this.release();
      throw error;
    }
  }

  #list(prefix: string, depth: number, files: FileHostContents['files']): void {
    for (const entry of fs.readdirSync(this.#path(prefix || '.'), { withFileTypes: true })) {
      const name = prefix + entry.name;
      if (entry.isFile()) files.push(name, fs.statSync(this.#path(name)).size);
      else if (entry.isDirectory() && depth < ARCHIVE_DEPTH_MAX && (depth > 0 || name === 'archive')) {
        this.#list(`${name}/`, depth + 1, files);
      }
    }
  }

  commit(meta: Uint8Array): void {
    const draft = this.#checkedPath(META_NEW);
    const handle = fs.openSync(draft, 'w');
    try {
      writeAll(handle, meta, 0);
      fs.fdatasyncSync(handle);
    } catch (error) {
      fs.closeSync(handle);
      fs.rmSync(this.#checkedPath(META_NEW), { force: true });
      throw error;
    }
    fs.closeSync(handle);
    fs.renameSync(draft, this.#checkedPath(META));
    syncDirectory(this.#directory);
  }

  create(name: string): number {
    makeDirectory(path.dirname(this.#checkedPath(name)));
    const file = this.#checkedPath(name);
    // Not truncated but removed: those who read the old file keep it.
    fs.rmSync(file, { force: true });
    return this.#keep(fs.openSync(file, 'wx+'));
  }

  open(name: string): number {
    return this.#keep(fs.openSync(this.#checkedPath(name), 'r+'));
  }

  #keep(handle: number): number {
    this.#handles.add(handle);
    return handle;
  }

  read(handle: number, offset: number, length: number): Uint8Array {
    const bytes = new Uint8Array(length);
    let at = 0;
    while (at < length) {
      const read = fs.readSync(handle, bytes, at, length - at, offset + at);
      if (read === 0) break;
      at += read;
    }
    return at === length ? bytes : bytes.subarray(0, at);
  }

  write(handle: number, offset: number, bytes: Uint8Array): void {
    this.#guard?.checkIfDue();
    this.#lock?.check();
    writeAll(handle, bytes, offset);
  }

  truncate(handle: number, length: number): void {
    fs.ftruncateSync(handle, length);
  }

  sync(handle: number): Promise<void> {
    return new Promise((resolve, reject) => {
      fs.fdatasync(handle, (error) => (error ? reject(error) : resolve()));
    });
  }

  syncName(name: string): void {
    syncDirectory(path.dirname(this.#checkedPath(name)));
  }

  close(handle: number): void {
    if (this.#handles.delete(handle)) fs.closeSync(handle);
  }

  rename(from: string, to: string): void {
    makeDirectory(path.dirname(this.#checkedPath(to)));
    fs.renameSync(this.#checkedPath(from), this.#path(to));
    syncDirectory(path.dirname(this.#path(to)));
    if (path.dirname(from) !== path.dirname(to)) syncDirectory(path.dirname(this.#path(from)));
  }

  remove(name: string): void {
    fs.rmSync(this.#checkedPath(name));
  }

  room(): number {
    const { bavail, bsize } = fs.statfsSync(this.#checkedPath('.'));
    return bavail * bsize;
  }

  beside(directory: string): NodeFiles {
    return new NodeFiles(path.resolve(path.dirname(this.#directory), directory));
  }

  release(): void {
    for (const handle of this.#handles) {
      try {
        fs.closeSync(handle);
      } catch {
        // It is gone, which is all that is wanted.
      }
    }
    this.#handles.clear();
    const [guard, lock] = [this.#guard, this.#lock];
    this.#guard = this.#lock = undefined;
    guard?.release();
    lock?.release();
  }
}
