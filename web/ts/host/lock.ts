// Keeps all others out of a store's directory, native processes and Node's own. docs/internals/format.md has the protocol.
//
// What counts is the native store's lock on the file LOCK: the system lets go of it when its holder ends, however that
// happens. Node cannot ask for it everywhere. There, and for older versions, the file LOCK.node names the holder.
import { spawnSync } from 'node:child_process';
import * as fs from 'node:fs';
import * as path from 'node:path';
import { clearInterval, elapsedMs, setInterval } from '../platform/timers.js';

const LOCK = 'LOCK';
const NOTE = 'LOCK.node';
/** Room that the store has set aside, in files that are numbered. */
const RESERVE = 'archive/reserve';
const NO_ROOM = new Set(['ENOSPC', 'EDQUOT']);
/** The last word of a note whose writer has the lock on LOCK as well. */
const LOCKED_TOO = 'LOCK';
/** A holder without the lock updates its note this often: processes of other containers cannot see its process. */
const SIGN_MS = 2_000;
/** It counts as ended when its note is older than this. */
const SILENT_MS = 10_000;

/** On these systems `open` takes the lock itself, by flags that Node does not name; `taken` is its error if it cannot. */
const OPEN_AND_LOCK: Partial<Record<NodeJS.Platform, { flags: number; taken: string }>> = {
  // O_EXLOCK, which does not wait with O_NONBLOCK.
  darwin: { flags: 0x20 | fs.constants.O_NONBLOCK, taken: 'EAGAIN' },
  freebsd: { flags: 0x20 | fs.constants.O_NONBLOCK, taken: 'EAGAIN' },
  openbsd: { flags: 0x20 | fs.constants.O_NONBLOCK, taken: 'EAGAIN' },
  // UV_FS_O_EXLOCK: no other process can open the file.
  win32: { flags: 0x10000000, taken: 'EBUSY' },
};

/** How long to wait for the end of a note that is being written. */
const UNFINISHED_MS = 1000;
/** How long another process may take to put back a note that it has moved by mistake. */
const SETTLED_MS = 50;

const codeOf = (error: unknown) => (error as NodeJS.ErrnoException).code;

/** What `call` gives; undefined if the file is not there. */
export const orMissing = <T>(call: () => T): T | undefined => {
  try {
    return call();
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return undefined;
    throw error;
  }
};

const pause = (ms: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

/** When a process began, in ticks since boot; '' where the system does not tell. Process ids are used again. */
const beganAt = (pid: number) => {
  try {
    const stat = fs.readFileSync(`/proc/${pid}/stat`, 'latin1');
    return stat.slice(stat.lastIndexOf(')') + 2).split(' ')[19] ?? '';
  } catch {
    return '';
  }
};

/**
 * Where this process's number means something: each container has numbers of its own, and so has each machine after each
 * start. '' where the system does not tell.
 */
const numberedIn = () => {
  try {
    const boot = fs.readFileSync('/proc/sys/kernel/random/boot_id', 'latin1').trim();
    return `${boot}/${fs.readlinkSync('/proc/self/ns/pid')}`;
  } catch {
    return '';
  }
};

const isAlive = (pid: number) => {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return codeOf(error) === 'EPERM';
  }
};

export class Lock {
  readonly #directory: string;
  readonly #advice: string;
  /** The file LOCK. */
  readonly #handle: number;
  /** What LOCK.node says of this holder. */
  #note: string | undefined;
  /** Set where the note alone holds the store. */
  #signs: NodeJS.Timeout | undefined;
  #signedAt = 0;

  /** Takes the lock of the store in `directory`. Throws with the code ELOCKED if another has it; `advice` is added if that is this process. */
  constructor(directory: string, advice = '') {
    this.#directory = directory;
    this.#advice = advice;
    const held = this.#open();
    this.#handle = held.handle;
    try {
      if (held.isLocked) this.#nameHolder();
      this.#leaveNote(held.isLocked);
      if (!held.isLocked) this.#holdWithoutLock();
    } catch (error) {
      this.release();
      throw error;
    }
  }

  /** The file LOCK, which is open until `release`. */
  get file() {
    return { path: this.#path(LOCK), handle: this.#handle };
  }

  release() {
    // The note first: once the lock is free, the next holder writes its own.
    clearInterval(this.#signs);
    const note = this.#note;
    this.#note = undefined;
    const file = this.#path(NOTE);
    try {
      if (note !== undefined && orMissing(() => fs.readFileSync(file, 'latin1')) === note) fs.rmSync(file, { force: true });
    } catch (error) {
      // A file has taken the directory's place.
      if (codeOf(error) !== 'ENOTDIR') throw error;
    } finally {
      fs.closeSync(this.#handle);
    }
  }

  #path(name: string) {
    return path.join(this.#directory, name);
  }

  #taken(pid: string | undefined) {
    const holder = !pid ? 'another process' : Number(pid) === process.pid ? `this process${this.#advice}` : `process ${pid}`;
    return Object.assign(new Error(`${this.#directory} is open in ${holder}`), { code: 'ELOCKED' });
  }

  /** Opens LOCK, and locks it where that can be done. */
  #open(): { handle: number; isLocked: boolean } {
    const file = this.#path(LOCK);
    const { O_RDWR, O_CREAT } = fs.constants;
    const system = OPEN_AND_LOCK[process.platform];
    if (system) {
      try {
        return { handle: fs.openSync(file, O_RDWR | O_CREAT | system.flags), isLocked: true };
      } catch (error) {
        if (codeOf(error) === system.taken) throw this.#taken(this.#namedHolder());
        // ENOTSUP or EOPNOTSUPP: this file system has no locks.
        if (!codeOf(error)?.includes('NOTSUP')) throw error;
      }
    }
    const handle = fs.openSync(file, O_RDWR | O_CREAT);
    const locked = lockByProgram(handle);
    if (locked === false) {
      fs.closeSync(handle);
      throw this.#taken(this.#namedHolder());
    }
    return { handle, isLocked: locked === true };
  }

  /** The process that LOCK names, for people only; undefined for one whose number means nothing here. */
  #namedHolder() {
    try {
      const [pid, where] = fs.readFileSync(this.#path(LOCK), 'latin1').trimEnd().split(' ');
      return where === undefined || where === numberedIn() ? pid : undefined;
    } catch {
      return undefined;
    }
  }

  #nameHolder() {
    fs.ftruncateSync(this.#handle);
    this.#whereThereIsRoom(() => fs.writeSync(this.#handle, `${[process.pid, numberedIn()].join(' ').trimEnd()}\n`, 0));
  }

  /** Writes, with the room of a piece of the store's reserve if it takes that; false if there is still none. */
  #whereThereIsRoom(write: () => void): boolean {
    for (;;) {
      try {
        write();
        return true;
      } catch (error) {
        if (!NO_ROOM.has(codeOf(error) ?? '')) throw error;
      }
      const reserve = this.#path(RESERVE);
      // The last: the store counts them from the first on.
      const last = Math.max(...(orMissing(() => fs.readdirSync(reserve)) ?? []).map(Number));
      if (!Number.isSafeInteger(last)) return false;
      fs.rmSync(path.join(reserve, String(last)), { force: true });
    }
  }

  #leaveNote(isLocked: boolean) {
    const words = [process.pid, beganAt(process.pid), Math.random().toString(36).slice(2), isLocked ? LOCKED_TOO : numberedIn()];
    const note = `${words.join(' ')}\n`;
    const file = this.#path(NOTE);
    // From here on it is there, and others wait for what it says.
    const handle = this.#newNote(file, isLocked);
    try {
      if (this.#whereThereIsRoom(() => fs.writeSync(handle, note, 0))) {
        this.#note = note;
        return;
      }
    } finally {
      fs.closeSync(handle);
    }
    fs.rmSync(file, { force: true });
    // Where the lock holds the store, the note is for older versions only.
    if (!isLocked) throw Object.assign(new Error(`cannot write ${file}: no space left`), { code: 'ENOSPC' });
  }

  #newNote(file: string, isLocked: boolean) {
    for (;;) {
      try {
        return fs.openSync(file, 'wx');
      } catch (error) {
        if (codeOf(error) !== 'EEXIST') throw error;
      }
      this.#removeStaleNote(isLocked);
    }
  }

  /** Removes the note of a holder that has ended; throws if it has not. */
  #removeStaleNote(isLocked: boolean) {
    const file = this.#path(NOTE);
    const read = () => orMissing(() => fs.readFileSync(file, 'latin1'));
    let note = read();
    for (const end = elapsedMs() + UNFINISHED_MS; note !== undefined && !note.endsWith('\n') && elapsedMs() < end; note = read()) pause(5);
    if (note === undefined) return;
    const [pid = '', began, , where = ''] = note.trimEnd().split(' ');
    if (where === '' || where === LOCKED_TOO || where === numberedIn()) {
      // This process has the lock now, so the one that had it has ended, whatever runs under its id.
      const isGone = isLocked && where === LOCKED_TOO;
      if (!isGone && isAlive(Number(pid)) && beganAt(Number(pid)) === began) throw this.#taken(pid);
    } else {
      const signed = orMissing(() => fs.statSync(file).mtimeMs);
      if (signed !== undefined && Date.now() - signed < SILENT_MS) throw this.#taken(undefined);
    }
    // Another process may have found it stale too and have written its own by now: that one is put back.
    const aside = `${file}.stale.${process.pid}`;
    orMissing(() => fs.renameSync(file, aside));
    const moved = orMissing(() => fs.readFileSync(aside, 'latin1'));
    if (moved !== undefined && moved !== note) {
      try {
        fs.writeFileSync(file, moved, { flag: 'wx' });
      } catch {
        // A third process has written its own.
      }
    }
    fs.rmSync(aside, { force: true });
  }

  /**
   * Throws if another process may have the store by now, because this one was suspended for longer than its note counts. To
   * be called before each write.
   */
  check() {
    if (this.#signs !== undefined && Date.now() - this.#signedAt > SILENT_MS / 2) this.#sign();
  }

  /** Looks for a holder of the lock, which Linux lists; from now on such a process finds the note. */
  #holdWithoutLock() {
    const locks = orMissing(() => fs.readFileSync('/proc/locks', 'latin1')) ?? '';
    const { ino } = fs.fstatSync(this.#handle);
    for (const line of locks.split('\n')) {
      const [, kind, , , , place] = line.split(/\s+/);
      if (kind === 'FLOCK' && Number(place?.split(':')[2]) === ino) throw this.#taken(this.#namedHolder());
    }
    // Two processes that found the same stale note may each have removed the other's new one.
    pause(SETTLED_MS);
    this.#sign();
    const sign = () => {
      try {
        this.#sign();
      } catch {
        // The next write reports it.
      }
    };
    this.#signs = setInterval(sign, SIGN_MS);
    this.#signs.unref();
  }

  /** Updates the time of the note; throws if it is another process's by now. */
  #sign() {
    const file = this.#path(NOTE);
    if (orMissing(() => fs.readFileSync(file, 'latin1')) !== this.#note) throw this.#taken(undefined);
    const now = Date.now();
    fs.utimesSync(file, now / 1000, now / 1000);
    this.#signedAt = now;
  }
}

/**
 * Locks an open file by the program `flock`: the lock belongs to what was opened, which the program shares with this
 * process, and stays when the program ends. False if another has it, undefined if there is no such program.
 */
const lockByProgram = (handle: number) => {
  try {
    const { status, stderr } = spawnSync('flock', ['-n', '3'], { stdio: ['ignore', 'ignore', 'pipe', handle] });
    if (status === 0) return true;
    // Whatever else is wrong, it says so.
    return status === 1 && !/^flock: /m.test(String(stderr)) ? false : undefined;
  } catch {
    // Node may have been told not to start any.
    return undefined;
  }
};
