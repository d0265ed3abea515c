// Files of the origin's own file system, by sync access handles: the host of a store, see `FileHost` in the types. For
// dedicated workers; there is no such thing anywhere else.
//
// An access handle is the only one to its file, and a file that has one cannot be renamed or removed. So a name stands
// for a file NAME~N: what replaces a file gets the next N, and the old one is removed when it is closed. The blob lies in
// two slots that are written in turn, each with a count and a checksum; the greatest count that is sound is the blob.
//
// A handle is closed only after a check that its directory still exists; opfs-handles.ts says why.
import { Ownership } from '../engine/ownership.js';
import type { FileHost, FileHostContents } from '../wasm/types.js';
import { identityOf, isNotFound, OpfsGuard, reportDeleted } from './opfs-guard.js';
import { closeDeleted, openHandle, untilDeleted, type AccessHandle, type OpenFile } from './opfs-handles.js';
import { decodeSlot, encodeSlot } from './opfs-slot.js';

/** Where the file of an open handle lies. */
interface Place {
  directory: FileSystemDirectoryHandle;
  file: string;
  /** From the store's directory. */
  path: string;
  /** It goes once the handle is closed. */
  removed: boolean;
}

const SLOTS = ['META~0', 'META~1'];
const LOCK = 'LOCK~0';
/** In a private window, Chromium returns its error code -4 as the byte count for a file that was deleted. */
const COUNT_IF_DELETED = 2 ** 32 - 4;

const CODES: Partial<Record<string, string>> = {
  QuotaExceededError: 'ENOSPC',
  NotFoundError: 'ENOENT',
  NoModificationAllowedError: 'ELOCKED',
  SecurityError: 'EBLOCKED',
};

const coded = (code: string, message: string): Error & { code: string } => Object.assign(new Error(message), { code });

/** Errors as the store knows them. */
const translated = (error: unknown, what: string): unknown => {
  const code = error instanceof Error ? CODES[error.name] : undefined;
  return code ? coded(code, `${what}: ${(error as Error).message}`) : error;
};

const guarded = <T>(what: string, call: () => T): T => {
  try {
    return call();
  } catch (error) {
    throw translated(error, what);
  }
};

/** The files in a directory of the origin's own file system. For dedicated workers. */
export class OpfsFiles implements FileHost {
  /** Chromium charges a file that has grown at least this much of the quota, until its handle is closed. */
  readonly allocationBytes = 1 << 20;
  readonly #name: string;
  readonly #ownership: Ownership;
  #guard: OpfsGuard | undefined;
  /** Set by `load`. */
  #root!: FileSystemDirectoryHandle;
  #lock: AccessHandle | undefined;
  #slots: (AccessHandle | undefined)[] = [];
  #count = 0;
  #hasCommitted = false;
  /** Name -> the number of its file. */
  readonly #current = new Map<string, number>();
  readonly #open = new Map<AccessHandle, Place>();
  /** Handles that are still to be closed after the directory was deleted. */
  readonly #deleted: OpenFile[] = [];
  #last = 0;
  #turn: Promise<unknown> = Promise.resolve();
  #isReleased = false;

  /** The files in the directory `name` of the origin. */
  constructor(name: string, ownership = new Ownership(undefined)) {
    this.#name = name;
    this.#ownership = ownership;
  }

  async load(): Promise<FileHostContents> {
    this.#isReleased = false;
    this.#root = await this.#openRoot();
    try {
      this.#lock = await this.#access(this.#root, LOCK, true);
    } catch (error) {
      // ENOENT: the owner of a deleted directory is still cleaning up.
      if (['ELOCKED', 'ENOENT'].includes((error as { code?: string }).code ?? '')) {
        throw coded('ELOCKED', `${this.#name} is open in another tab or worker`);
      }
      throw error;
    }
    try {
      const identity = (this.#ownership.identity ??= await identityOf(this.#root));
      this.#checkNotReleased();
      this.#guard = new OpfsGuard(this.#name, () => this.#root.getFileHandle(identity ?? LOCK), this.#ownership);
      const meta = await this.#loadMeta();
      const files: FileHostContents['files'] = [];
      await this.#list(this.#root, '', files);
      return meta ? { meta, files } : { files };
    } catch (error) {
      this.release();
      throw translated(error, `loading ${this.#name}`);
    }
  }

  async #openRoot(): Promise<FileSystemDirectoryHandle> {
    if (!('storage' in navigator)) throw coded('EBLOCKED', 'browsers provide OPFS only on https:// and localhost');
    const { identity } = this.#ownership;
    try {
      let directory = await navigator.storage.getDirectory();
      for (const part of this.#name.split('/')) {
        directory = await directory.getDirectoryHandle(part, { create: identity === undefined });
      }
      if (identity !== undefined) await directory.getFileHandle(identity);
      return directory;
    } catch (error) {
      throw identity !== undefined && isNotFound(error) ? reportDeleted(this.#name, this.#ownership) : translated(error, `opening ${this.#name}`);
    }
  }

  /** Runs an operation on a directory handle, unless that may lead into another store. */
  async #inOwnDirectory<T>(operation: () => Promise<T>): Promise<T> {
    await this.#guard?.check();
    this.#checkNotReleased();
    try {
      return await operation();
    } catch (error) {
      // If the whole directory has just been deleted, that is the error to report.
      await this.#guard?.check();
      throw error;
    }
  }

  #checkNotReleased(): void {
    if (this.#isReleased) throw coded('ECLOSED', `accessing ${this.#name}: the store was closed`);
  }

  /** Checks the result of a read or write. */
  #counted(count: number): number {
    if (count === COUNT_IF_DELETED) throw reportDeleted(this.#name, this.#ownership);
    this.#guard?.noteActivity();
    return count;
  }

  async #access(directory: FileSystemDirectoryHandle, path: string, create: boolean): Promise<AccessHandle> {
    const name = path.slice(path.lastIndexOf('/') + 1);
    let handle: AccessHandle;
    try {
      handle = await this.#inOwnDirectory(() => openHandle(directory, name, create));
    } catch (error) {
      throw translated(error, `opening ${name}`);
    }
    if (this.#isReleased) {
      // It would stand in the way of who opens the store next.
      if (this.#ownership.error) this.#deleted.push([handle, `${this.#name}/${path}`]);
      else handle.close();
      throw coded('ECLOSED', `opening ${name}: the store was closed`);
    }
    return handle;
  }

  async #loadMeta(): Promise<Uint8Array | undefined> {
    let meta: Uint8Array | undefined;
    for (const name of SLOTS) {
      const slot = await this.#access(this.#root, name, true);
      this.#slots.push(slot);
      const bytes = new Uint8Array(slot.getSize());
      slot.read(bytes, { at: 0 });
      const found = decodeSlot(bytes);
      if (found && found.count > this.#count) {
        this.#count = found.count;
        meta = found.meta;
      }
    }
    return meta;
  }

  async #list(directory: FileSystemDirectoryHandle, prefix: string, files: FileHostContents['files']): Promise<void> {
    const found = new Map<string, number>();
    for await (const [name, handle] of directory.entries()) {
      if (handle.kind === 'directory') {
        await this.#list(handle, `${prefix}${name}/`, files);
        continue;
      }
      const [, plain, digits] = /^(.*)~(\d+)$/.exec(name) ?? [];
      if (plain === undefined || (prefix === '' && (SLOTS.includes(name) || name === LOCK))) continue;
      const number = Number(digits);
      this.#last = Math.max(this.#last, number);
      const before = found.get(plain);
      found.set(plain, Math.max(before ?? 0, number));
      // What was replaced when the tab ended.
      if (before !== undefined) await this.#removeEntry(directory, `${plain}~${Math.min(before, number)}`);
    }
    for (const [plain, number] of found) {
      const file = await (await directory.getFileHandle(`${plain}~${number}`)).getFile();
      this.#current.set(prefix + plain, number);
      files.push(prefix + plain, file.size);
    }
  }

  async #place(name: string, create: boolean): Promise<{ directory: FileSystemDirectoryHandle; plain: string }> {
    const parts = name.split('/');
    const plain = parts.pop()!;
    let directory = this.#root;
    for (const part of parts) directory = await this.#inOwnDirectory(() => directory.getDirectoryHandle(part, { create }));
    return { directory, plain };
  }

  async commit(meta: Uint8Array): Promise<void> {
    const count = this.#count + 1;
    const index = count % 2;
    const slot = (this.#slots[index] ??= await this.#access(this.#root, SLOTS[index]!, true));
    const bytes = encodeSlot(meta, count);
    const size = slot.getSize();
    const grows = !this.#hasCommitted || bytes.length > size;
    guarded('writing META', () => {
      // The store learns from its first commit whether there is any space, and an overwrite needs none.
      if (!this.#hasCommitted) for (const length of [size + 1, size]) slot.truncate(length);
      if (this.#counted(slot.write(bytes, { at: 0 })) !== bytes.length) throw coded('ENOSPC', 'no space left (short write)');
      slot.flush();
    });
    this.#count = count;
    this.#hasCommitted = true;
    if (grows) {
      // This returns what was allocated beyond its length.
      await this.#guard?.check();
      slot.close();
      this.#slots[index] = undefined;
    }
  }

  /** Changes take their turns: a file that is being opened cannot be removed. */
  #alone<T>(change: () => Promise<T>): Promise<T> {
    const done = this.#turn.then(change);
    this.#turn = done.catch(() => {});
    return done;
  }

  create(name: string): Promise<AccessHandle> {
    return this.#alone(() => this.#create(name));
  }

  open(name: string): Promise<AccessHandle> {
    return this.#alone(() => this.#openFile(name));
  }

  rename(from: string, to: string): Promise<void> {
    return this.#alone(() => this.#rename(from, to));
  }

  remove(name: string): Promise<void> {
    return this.#alone(() => this.#remove(name));
  }

  async #create(name: string): Promise<AccessHandle> {
    const { directory, plain } = await this.#place(name, true);
    const before = this.#current.get(name);
    const number = ++this.#last;
    const handle = await this.#access(directory, `${name}~${number}`, true);
    this.#current.set(name, number);
    this.#open.set(handle, { directory, file: `${plain}~${number}`, path: `${name}~${number}`, removed: false });
    if (before !== undefined) await this.#removeFile(directory, `${plain}~${before}`);
    return handle;
  }

  async #openFile(name: string): Promise<AccessHandle> {
    const number = this.#current.get(name);
    if (number === undefined) throw coded('ENOENT', `no such file: ${name}`);
    const { directory, plain } = await this.#place(name, false);
    const file = `${plain}~${number}`;
    const handle = await this.#access(directory, `${name}~${number}`, false);
    this.#open.set(handle, { directory, file, path: `${name}~${number}`, removed: false });
    return handle;
  }

  read(handle: AccessHandle, offset: number, length: number): Uint8Array {
    const bytes = new Uint8Array(length);
    const read = this.#counted(guarded('reading', () => handle.read(bytes, { at: offset })));
    return read === length ? bytes : bytes.subarray(0, read);
  }

  write(handle: AccessHandle, offset: number, bytes: Uint8Array): void {
    const written = this.#counted(guarded('writing', () => handle.write(bytes, { at: offset })));
    if (written !== bytes.length) throw coded('ENOSPC', 'no space left (short write)');
    this.#guard?.noteWrite();
  }

  truncate(handle: AccessHandle, length: number): void {
    guarded('truncating', () => handle.truncate(length));
  }

  sync(handle: AccessHandle): void {
    guarded('flushing', () => handle.flush());
    this.#guard?.noteActivity();
  }

  syncName(): void {
    // There is no call for it: a loss of power may take a new file.
  }

  close(handle: AccessHandle): void {
    // If a removed file stays, the next to load finds it.
    this.#alone(() => this.#close(handle)).catch(() => {});
  }

  async #close(handle: AccessHandle): Promise<void> {
    await this.#guard?.check();
    const place = this.#open.get(handle);
    if (!place) return;
    this.#open.delete(handle);
    handle.close();
    if (place.removed) await place.directory.removeEntry(place.file);
  }

  async #rename(from: string, to: string): Promise<void> {
    const { directory, plain } = await this.#place(from, false);
    const number = this.#current.get(from);
    if (number === undefined) throw coded('ENOENT', `no such file: ${from}`);
    const isOpen = [...this.#open].find(([, place]) => place.directory === directory && place.file === `${plain}~${number}`);
    if (isOpen) guarded('flushing', () => isOpen[0].flush());
    const source = await this.#inOwnDirectory(async () => (await directory.getFileHandle(`${plain}~${number}`)).getFile());
    const bytes = new Uint8Array(await source.arrayBuffer());
    const handle = await this.#create(to);
    this.write(handle, 0, bytes);
    this.sync(handle);
    await this.#close(handle);
    await this.#remove(from);
  }

  async #remove(name: string): Promise<void> {
    const number = this.#current.get(name);
    if (number === undefined) throw coded('ENOENT', `no such file: ${name}`);
    this.#current.delete(name);
    const { directory, plain } = await this.#place(name, false);
    await this.#removeFile(directory, `${plain}~${number}`);
  }

  async #removeFile(directory: FileSystemDirectoryHandle, file: string): Promise<void> {
    for (const place of this.#open.values()) {
      if (place.file === file && (await place.directory.isSameEntry(directory))) {
        place.removed = true;
        return;
      }
    }
    try {
      await this.#removeEntry(directory, file);
    } catch (error) {
      throw translated(error, `removing ${file}`);
    }
  }

  #removeEntry(directory: FileSystemDirectoryHandle, file: string): Promise<void> {
    return this.#inOwnDirectory(() => directory.removeEntry(file));
  }

  async room(): Promise<number | undefined> {
    // Closing a file frees space.
    await this.#turn;
    const { quota, usage } = await navigator.storage.estimate();
    return quota === undefined || usage === undefined ? undefined : quota - usage;
  }

  beside(directory: string): OpfsFiles {
    return new OpfsFiles(directory);
  }

  release(): void {
    this.#isReleased = true;
    this.#guard?.release();
    if (this.#ownership.error) this.#releaseDeleted();
    else this.#closeAll();
    this.#open.clear();
    this.#slots = [];
    this.#lock = undefined;
  }

  #closeAll(): void {
    for (const handle of [...this.#open.keys(), ...this.#slots, this.#lock]) handle?.close();
    for (const { directory, file, removed } of this.#open.values()) {
      if (removed) this.#guard?.check().then(() => directory.removeEntry(file)).catch(() => {});
    }
  }

  #releaseDeleted(): void {
    if (!this.#lock) return;
    const fileOf = (handle: AccessHandle, path: string): OpenFile => [handle, `${this.#name}/${path}`];
    const slots = this.#slots.flatMap((slot, index) => (slot ? [fileOf(slot, SLOTS[index]!)] : []));
    const files = [...this.#open].map(([handle, { path }]) => fileOf(handle, path));
    this.#deleted.push(...slots, ...files);
    const lock = fileOf(this.#lock, LOCK);
    // Closing the store waits for this, as it terminates the worker.
    const resume = this.#ownership.hold();
    untilDeleted(this.#root).then(() => closeDeleted(lock, this.#deleted)).then(resume, resume);
  }
}
