// Notices that a store's directory in OPFS was deleted, as when the site's data is cleared.
//
// The exclusive handle keeps out a second owner only while the directory exists. Chromium deletes it regardless, and sends
// no event. Access handles then go on writing to files that are gone, and directory handles, which are paths, lead to the
// next store of that name. So each store has an empty file with a random name, and its owner looks that file up.
//
// A lookup takes longer than a write. It precedes the first call after a pause, and runs in the background in a burst.
// A write that ends outside the lease may have missed a new store, so replies then wait for a lookup as well.
import type { Ownership } from '../engine/ownership.js';
import { clearInterval, elapsedMs, setInterval, sleep } from '../platform/timers.js';
import { TrilithError } from '../store/errors.js';

export const IDENTITY_FILE = /^ID-[\da-f-]{36}$/;

/** Calls that are closer together than this are a burst. */
const PAUSE_MS = 3;
/** A burst continues for this long after the start of a successful lookup, and a new store waits as long before it opens. */
const LEASE_MS = 60;
const IDLE_CHECK_INTERVAL_MS = 500;
/** Bounds a check on a machine where every lookup takes longer than the lease. */
const MAX_LOOKUPS = 4;

export const isNotFound = (error: unknown): boolean => (error as Error | undefined)?.name === 'NotFoundError';

/** Reports that the directory `name` is gone, and returns the error. */
export const reportDeleted = (name: string, ownership: Ownership): TrilithError => {
  const error = new TrilithError('lost', `the OPFS directory "${name}" was deleted while the store was open`, { reason: 'deleted' });
  ownership.lose(error);
  return error;
};

/** Finds or creates the identity file. A store without one whose quota is exhausted has to open without it. */
export const identityOf = async (directory: FileSystemDirectoryHandle): Promise<string | undefined> => {
  for await (const name of directory.keys()) if (IDENTITY_FILE.test(name)) return name;
  // The owner of a deleted directory may still be in a burst.
  await sleep(LEASE_MS);
  try {
    return (await directory.getFileHandle(`ID-${crypto.randomUUID()}`, { create: true })).name;
  } catch (error) {
    if ((error as Error).name === 'QuotaExceededError') return undefined;
    throw error;
  }
};

export class OpfsGuard {
  readonly #name: string;
  readonly #lookUp: () => Promise<unknown>;
  readonly #ownership: Ownership;
  readonly #timer;
  #leaseStartMs = -Infinity;
  #activeAtMs = -Infinity;
  #writtenAtMs = -Infinity;
  #isRenewing = false;
  #isConfirming = false;

  /** `lookUp` rejects with `NotFoundError` once the directory `name` is gone. */
  constructor(name: string, lookUp: () => Promise<unknown>, ownership: Ownership) {
    this.#name = name;
    this.#lookUp = lookUp;
    this.#ownership = ownership;
    this.#timer = setInterval(() => void this.#renew(), IDLE_CHECK_INTERVAL_MS);
    ownership.beforeCall = () => { this.#beforeCall(); };
  }

  /** Rejects if the directory is gone. To be awaited before each use of a directory handle. */
  async check(): Promise<void> {
    for (let lookups = 0; lookups < MAX_LOOKUPS && !this.#ownership.error; lookups++) {
      const startMs = elapsedMs();
      await this.#lookUp().catch((error: unknown) => {
        throw isNotFound(error) ? reportDeleted(this.#name, this.#ownership) : error;
      });
      this.#leaseStartMs = Math.max(this.#leaseStartMs, startMs);
      // A result that has waited behind other work of this thread may be outdated.
      if (elapsedMs() - this.#leaseStartMs <= LEASE_MS) break;
    }
    if (this.#ownership.error) throw this.#ownership.error;
  }

  /** Keeps the time that the store itself has just spent from counting as a pause. */
  noteActivity(): void {
    this.#activeAtMs = elapsedMs();
  }

  /** To be called after each write, before it is acknowledged. */
  noteWrite(): void {
    this.#writtenAtMs = elapsedMs();
    if (!this.#isConfirming && !this.#areWritesCovered()) void this.#confirmWrites();
  }

  release(): void {
    this.#ownership.beforeCall = undefined;
    clearInterval(this.#timer);
  }

  #beforeCall(): void {
    const nowMs = elapsedMs();
    const leaseAgeMs = nowMs - this.#leaseStartMs;
    if (nowMs - this.#activeAtMs > PAUSE_MS || leaseAgeMs > LEASE_MS) {
      const resumeCalls = this.#ownership.hold();
      void this.#renew().then(() => {
        this.noteActivity();
        resumeCalls();
      });
    } else if (leaseAgeMs > LEASE_MS / 2 && !this.#isRenewing) void this.#renew();
    this.#activeAtMs = nowMs;
  }

  #areWritesCovered(): boolean {
    return this.#writtenAtMs - this.#leaseStartMs <= LEASE_MS;
  }

  async #confirmWrites(): Promise<void> {
    const resume = this.#ownership.hold();
    this.#isConfirming = true;
    try {
      while (!this.#areWritesCovered()) await this.check();
    } catch {
      // A loss has been reported. After any other error, the next write tries again.
    }
    this.#isConfirming = false;
    resume();
  }

  async #renew(): Promise<void> {
    this.#isRenewing = true;
    // A loss has been reported. After any other error, the next call tries again.
    await this.check().catch(() => {});
    this.#isRenewing = false;
  }
}
