// Notices that a store's directory was removed or replaced. The lock does not: it stays with the old file, so another
// process can create a store at the same path, and Node addresses files only by path.
import * as fs from 'node:fs';
import type { Ownership } from '../engine/ownership.js';
import { clearInterval, elapsedMs, keepsAlive, setInterval } from '../platform/timers.js';
import { TrilithError } from '../store/errors.js';

/** How long a check is good for calls that use no path. */
const CHECK_INTERVAL_MS = 250;
const GONE = new Set(['ENOENT', 'ENOTDIR', 'ESTALE']);

/** A path, and a descriptor of what it named. While that is open, its inode number cannot be reused. */
export interface OpenFile {
  path: string;
  handle: number;
}

const isStillAtPath = ({ path, handle }: OpenFile): boolean => {
  try {
    const [held, named] = [fs.fstatSync(handle, { bigint: true }), fs.statSync(path, { bigint: true })];
    return held.ino === named.ino && held.dev === named.dev;
  } catch (error) {
    if (GONE.has((error as NodeJS.ErrnoException).code ?? '')) return false;
    throw error;
  }
};

export class DirectoryGuard {
  readonly #directory: OpenFile;
  /** `rm -rf data/*` keeps the directory, but not this file. */
  readonly #lockFile: OpenFile;
  readonly #ownership: Ownership;
  readonly #timer;
  #checkedAtMs = elapsedMs();

  constructor(directory: string, lockFile: OpenFile, ownership: Ownership) {
    this.#directory = { path: directory, handle: fs.openSync(directory, 'r') };
    this.#lockFile = lockFile;
    this.#ownership = ownership;
    // A loop of awaited calls can keep timers from running, and an idle store makes no calls.
    const poll = (isUrgent = false): void => {
      try {
        if (isUrgent) this.check();
        else this.checkIfDue();
      } catch {
        // A loss has been reported, and the next write meets any other error again.
      }
    };
    ownership.beforeCall = poll;
    this.#timer = setInterval(poll, CHECK_INTERVAL_MS);
    keepsAlive(this.#timer, false);
  }

  /** Throws unless the path still names the store's directory. To be called before each use of the path. */
  check(): void {
    if (!this.#ownership.error && !(isStillAtPath(this.#directory) && isStillAtPath(this.#lockFile))) {
      const what = `the directory ${this.#directory.path} or its LOCK file was deleted or replaced while the store was open`;
      this.#ownership.lose(new TrilithError('lost', what, { reason: 'deleted' }));
    }
    if (this.#ownership.error) throw this.#ownership.error;
    this.#checkedAtMs = elapsedMs();
  }

  /** The same, without a system call if the last check is recent. */
  checkIfDue(): void {
    if (this.#ownership.error || elapsedMs() - this.#checkedAtMs >= CHECK_INTERVAL_MS) this.check();
  }

  release(): void {
    this.#ownership.beforeCall = undefined;
    clearInterval(this.#timer);
    fs.closeSync(this.#directory.handle);
  }
}
