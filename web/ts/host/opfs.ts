// Files of the origin's own file system, by sync access handles: the host of a store, see `FileHost` in the types. For
// dedicated workers; there is no such thing anywhere else.
//
// An access handle is the only one to its file, and a file that has one cannot be renamed or removed. So a name stands
// for a file NAME~N: what replaces a file gets the next N, and the old one is removed when it is closed. The blob lies in
// two slots that are written in turn, each with a count and a checksum; the greatest count that is sound is the blob.
import type { FileHost, FileHostContents } from '../wasm/types.js';

/** Only workers have these, so the types for pages do not. */
interface AccessHandle {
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

/** Where the file of an open handle lies. */
interface Place {
  directory: FileSystemDirectoryHandle;
  file: string;
  /** It goes once the handle is closed. */
  removed: boolean;
}

const SLOTS = ['META~0', 'META~1'];
const LOCK = 'LOCK~0';
const HEADER_BYTES = 16;
/** A slot is padded to a multiple of this, so that it rarely has to grow. */
const SLOT_STEP_BYTES = 16 << 10;
const MAGIC = 0x31_4d_52_54;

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

/** CRC-32 of IEEE 802.3, bit by bit: for a few kilobytes now and then. */
const checksum = (bytes: Uint8Array): number => {
  let crc = ~0;
  for (const byte of bytes) {
    crc ^= byte;
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (0xed_b8_83_20 & -(crc & 1));
  }
  return ~crc >>> 0;
};

/** The files in a directory of the origin's own file system. For dedicated workers. */
export class OpfsFiles implements FileHost {
  /** Chromium charges a file that has grown at least this much of the quota, until its handle is closed. */
  readonly allocationBytes = 1 << 20;
  readonly #name: string;
  /** Set by `load`. */
  #root!: FileSystemDirectoryHandle;
  #lock: AccessHandle | undefined;
  #slots: (AccessHandle | undefined)[] = [];
  #count = 0;
  #hasCommitted = false;
  /** Name -> the number of its file. */
  readonly #current = new Map<string, number>();
  readonly #open = new Map<AccessHandle, Place>();
  #last = 0;
  #turn: Promise<unknown> = Promise.resolve();
  #isReleased = false;

  /** The files in the directory `name` of the origin. */
  constructor(name: string) {
    this.#name = name;
  }

  async load(): Promise<FileHostContents> {
    this.#isReleased = false;
    try {
      let directory = await navigator.storage.getDirectory();
      for (const part of this.#name.split('/')) {
        directory = await directory.getDirectoryHandle(part, { create: true });
      }
      this.#root = directory;
    } catch (error) {
      throw translated(error, `opening ${this.#name}`);
    }
    try {
      this.#lock = await this.#access(this.#root, LOCK, true);
    } catch (error) {
      if ((error as { code?: unknown }).code === 'ELOCKED') {
        throw coded('ELOCKED', `${this.#name} is open in another tab or worker`);
      }
      throw error;
    }
    try {
      const meta = await this.#loadMeta();
      const files: FileHostContents['files'] = [];
      await this.#list(this.#root, '', files);
      return meta ? { meta, files } : { files };
    } catch (error) {
      this.release();
      throw translated(error, `loading ${this.#name}`);
    }
  }

  async #access(directory: FileSystemDirectoryHandle, name: string, create: boolean): Promise<AccessHandle> {
    let handle: AccessHandle;
    try {
      const file = (await directory.getFileHandle(name, { create })) as WorkerFileHandle;
      handle = await file.createSyncAccessHandle();
    } catch (error) {
      throw translated(error, `opening ${name}`);
    }
    if (this.#isReleased) {
      // It would stand in the way of who opens the store next.
      handle.close();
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
      if (bytes.length < HEADER_BYTES) continue;
      const view = new DataView(bytes.buffer);
      const body = bytes.subarray(HEADER_BYTES, HEADER_BYTES + view.getUint32(8, true));
      const count = view.getUint32(4, true);
      const isSound =
        view.getUint32(0, true) === MAGIC &&
        body.length === view.getUint32(8, true) &&
        view.getUint32(12, true) === (checksum(body) ^ count) >>> 0;
      if (isSound && count > this.#count) {
        this.#count = count;
        meta = body.slice();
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
      if (before !== undefined) await directory.removeEntry(`${plain}~${Math.min(before, number)}`);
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
    for (const part of parts) directory = await directory.getDirectoryHandle(part, { create });
    return { directory, plain };
  }

  async commit(meta: Uint8Array): Promise<void> {
    const count = this.#count + 1;
    const index = count % 2;
    const slot = (this.#slots[index] ??= await this.#access(this.#root, SLOTS[index]!, true));
    const bytes = new Uint8Array(Math.ceil((HEADER_BYTES + meta.length) / SLOT_STEP_BYTES) * SLOT_STEP_BYTES);
    const view = new DataView(bytes.buffer);
    view.setUint32(0, MAGIC, true);
    view.setUint32(4, count, true);
    view.setUint32(8, meta.length, true);
    view.setUint32(12, (checksum(meta) ^ count) >>> 0, true);
    bytes.set(meta, HEADER_BYTES);
    const size = slot.getSize();
    const grows = !this.#hasCommitted || bytes.length > size;
    guarded('writing META', () => {
      // The store learns from its first commit whether there is any space, and an overwrite needs none.
      if (!this.#hasCommitted) for (const length of [size + 1, size]) slot.truncate(length);
      if (slot.write(bytes, { at: 0 }) !== bytes.length) throw coded('ENOSPC', 'no space left (short write)');
      slot.flush();
    });
    this.#count = count;
    this.#hasCommitted = true;
    if (grows) {
      // This returns what was allocated beyond its length.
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
    const handle = await this.#access(directory, `${plain}~${number}`, true);
    this.#current.set(name, number);
    this.#open.set(handle, { directory, file: `${plain}~${number}`, removed: false });
    if (before !== undefined) await this.#removeFile(directory, `${plain}~${before}`);
    return handle;
  }

  async #openFile(name: string): Promise<AccessHandle> {
    const number = this.#current.get(name);
    if (number === undefined) throw coded('ENOENT', `no such file: ${name}`);
    const { directory, plain } = await this.#place(name, false);
    const file = `${plain}~${number}`;
    const handle = await this.#access(directory, file, false);
    this.#open.set(handle, { directory, file, removed: false });
    return handle;
  }

  read(handle: AccessHandle, offset: number, length: number): Uint8Array {
    const bytes = new Uint8Array(length);
    const read = guarded('reading', () => handle.read(bytes, { at: offset }));
    return read === length ? bytes : bytes.subarray(0, read);
  }

  write(handle: AccessHandle, offset: number, bytes: Uint8Array): void {
    const written = guarded('writing', () => handle.write(bytes, { at: offset }));
    if (written !== bytes.length) throw coded('ENOSPC', 'no space left (short write)');
  }

  truncate(handle: AccessHandle, length: number): void {
    guarded('truncating', () => handle.truncate(length));
  }

  sync(handle: AccessHandle): void {
    guarded('flushing', () => handle.flush());
  }

  syncName(): void {
    // There is no call for it: a loss of power may take a new file.
  }

  close(handle: AccessHandle): void {
    const place = this.#open.get(handle);
    if (!place) return;
    this.#open.delete(handle);
    handle.close();
    // If it fails, the next to load finds it.
    if (place.removed) place.directory.removeEntry(place.file).catch(() => {});
  }

  async #rename(from: string, to: string): Promise<void> {
    const { directory, plain } = await this.#place(from, false);
    const number = this.#current.get(from);
    if (number === undefined) throw coded('ENOENT', `no such file: ${from}`);
    const isOpen = [...this.#open].find(([, place]) => place.directory === directory && place.file === `${plain}~${number}`);
    if (isOpen) guarded('flushing', () => isOpen[0].flush());
    const source = await (await directory.getFileHandle(`${plain}~${number}`)).getFile();
    const bytes = new Uint8Array(await source.arrayBuffer());
    const handle = await this.#create(to);
    this.write(handle, 0, bytes);
    this.sync(handle);
    this.close(handle);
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
      await directory.removeEntry(file);
    } catch (error) {
      throw translated(error, `removing ${file}`);
    }
  }

  async room(): Promise<number | undefined> {
    const { quota, usage } = await navigator.storage.estimate();
    return quota === undefined || usage === undefined ? undefined : quota - usage;
  }

  beside(directory: string): OpfsFiles {
    return new OpfsFiles(directory);
  }

  release(): void {
    this.#isReleased = true;
    for (const handle of [...this.#open.keys(), ...this.#slots, this.#lock]) handle?.close();
    this.#open.clear();
    this.#slots = [];
    this.#lock = undefined;
  }
}
