// What goes wrong, and what can be done about it. Codes and reasons are those of INTERFACE.md.

/**
 * The category of a `TrilithError`. Codes are stable; messages are not.
 *
 * - `full`: the disk or the browser's quota is full. Nothing was written.
 * - `read-only`: the store currently rejects writes. Nothing was written.
 * - `unknown`: the write may or may not have taken effect.
 * - `invalid`: an argument or option is invalid. Nothing was changed.
 * - `locked`: the store is open elsewhere and cannot be shared.
 * - `closed`: the store is closed.
 * - `lost`: the store, or a scan, snapshot, export or import, is no longer usable.
 * - `failed`: an I/O error or another failure of the platform.
 * - `corrupt`: stored data or an imported file failed an integrity check.
 * - `missing`: a file that the store needs does not exist.
 * - `newer`: the data was written by a newer version.
 * - `poisoned`: the engine panicked. A persistent store reopens automatically.
 */
export type ErrorCode =
  | 'full'
  | 'failed'
  | 'corrupt'
  | 'missing'
  | 'locked'
  | 'lost'
  | 'invalid'
  | 'newer'
  | 'read-only'
  | 'unknown'
  | 'closed'
  | 'poisoned';

/**
 * The specific cause of a `TrilithError`, for causes that need their own handling.
 *
 * - `quota`: the site's storage quota is exhausted.
 * - `blocked`: the call timed out waiting for another tab.
 * - `refused`: the browser denied access to storage, or the database is not one that this version can open.
 * - `versionchange`: another tab is deleting or upgrading the database.
 * - `deleted`: the database or directory was deleted while the store was open.
 * - `takeover`: another tab or worker opened the store, and the browser's locks did not prevent it.
 * - `memory`: there is not enough memory for another WebAssembly instance.
 * - `module`: the WebAssembly module could not be loaded.
 * - `policy`: the page's Content Security Policy forbids WebAssembly.
 * - `owner`: the tab that owned the store exited, a tab was frozen, or the engine restarted after a panic.
 */
export type ErrorReason =
  | 'quota'
  | 'blocked'
  | 'refused'
  | 'versionchange'
  | 'deleted'
  | 'takeover'
  | 'memory'
  | 'module'
  | 'policy'
  | 'owner';

const CURES: Record<ErrorCode, string> = {
  full: 'nothing was written; delete keys or free some space, then retry',
  failed: 'retry once the cause is resolved',
  corrupt: 'restore the data from a backup (to replace a corrupt store, call destroy() first)',
  missing: 'if the file cannot be recovered, destroy() the store and import a backup',
  locked: 'close the store wherever it is open, then retry',
  lost: 'close it and open it again',
  invalid: 'nothing was changed',
  newer: 'upgrade this package to at least the version that wrote the data',
  'read-only': 'nothing was written; see stats().trouble for the cause',
  unknown: 'pending writes may or may not have taken effect; read the keys to find out',
  closed: 'open it again to continue',
  poisoned: 'retry the call: a persistent store reopens automatically',
};

const REASON_CURES: Record<ErrorReason, string> = {
  quota: 'nothing was written; delete keys, or call persist(), which raises the quota in some browsers',
  blocked: "close this site's other tabs, then retry",
  refused: 'allow this site to store data, choose another store name, or use trilith/memory, which needs no storage',
  versionchange: 'another tab is deleting or upgrading the database; reopen the store when it has finished',
  deleted: 'its data is gone; close the store and open it again',
  takeover: 'close the store in this tab, or reload the page to use it here',
  memory: 'there is not enough memory for another store; close some stores, then retry',
  module: 'set options.wasm, or add "trilith-embedded" to the export conditions of your bundler',
  policy: "add 'wasm-unsafe-eval' to script-src",
  owner: 'the owning tab exited, a tab was frozen or the engine restarted; start the scan, snapshot, export or import again',
};

/** Optional properties of a `TrilithError`. */
export interface ErrorDetails {
  reason?: ErrorReason | undefined;
  /** The affected file, if known, such as `"table 7"`. */
  object?: string | undefined;
  /** The byte offset in that file, if known. */
  offset?: number | undefined;
  cause?: unknown;
}

/** A `TrilithError` as plain data, for `postMessage`. */
export interface PlainError extends Omit<ErrorDetails, 'cause'> {
  code: ErrorCode;
  message: string;
}

const BRAND = Symbol.for('trilith.error');

/** The error type of this package. Calls can also reject with an abort reason or an error thrown by a codec. */
export class TrilithError extends Error {
  override readonly name = 'TrilithError';
  /** The error category. */
  readonly code: ErrorCode;
  /** The specific cause, if it needs its own handling. */
  readonly reason: ErrorReason | undefined;
  /** The affected file, if known, such as `"table 7"`. */
  readonly object: string | undefined;
  /** The byte offset in that file, if known. */
  readonly offset: number | undefined;
  readonly #what: string;

  /** The message is `what`, followed by the standard advice for the reason or code. */
  constructor(code: ErrorCode, what: string, details: ErrorDetails = {}) {
    const cure = details.reason === undefined ? CURES[code] : REASON_CURES[details.reason];
    super(what.endsWith(cure) ? what : `${what}; ${cure}`, details.cause === undefined ? {} : { cause: details.cause });
    Object.defineProperty(this, BRAND, {});
    this.#what = what;
    this.code = code;
    this.reason = details.reason;
    this.object = details.object;
    this.offset = details.offset;
  }

  /** `instanceof` also accepts the errors of another copy of this package, which may run a shared store's engine. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    return this === TrilithError ? BRAND in Object(value) : Object.prototype.isPrototypeOf.call(this.prototype, value as object);
  }

  /** Converts any thrown value to a `TrilithError`. Errors without a known code become `failed`. */
  static from(error: unknown): TrilithError {
    if (error instanceof TrilithError) return error;
    const { code, message, reason, object, offset } = (error ?? {}) as Partial<PlainError>;
    const isOurs = typeof code === 'string' && code in CURES;
    // What storage, locks and channels answer where site data is blocked.
    if (!isOurs && (error as Error | undefined)?.name === 'SecurityError') {
      return new TrilithError('failed', `storage access was denied (${String(message)})`, { reason: 'refused', cause: error });
    }
    const said = typeof message === 'string' ? message : String(error);
    return new TrilithError(isOurs ? code : 'failed', said, isOurs ? { reason, object, offset } : { cause: error });
  }

  /** Returns a new error with the same description, the given code, and this error as its cause. */
  as(code: ErrorCode): TrilithError {
    return new TrilithError(code, this.#what, { cause: this });
  }

  /** Returns the error as plain data, for `postMessage`. */
  plain(): PlainError {
    const { code, message, reason, object, offset } = this;
    return { code, message, reason, object, offset };
  }
}

/** Returns whether `error` says that a store's storage was deleted or has another owner, which ends the store. */
export const isStorageLoss = (error: unknown): error is TrilithError =>
  isTrilithError(error, 'lost') && (error.reason === 'deleted' || error.reason === 'versionchange' || error.reason === 'takeover');

/**
 * Returns whether `error` is a `TrilithError`, with the given code if there is one. Unlike `instanceof`, it also
 * recognizes errors from another frame or another copy of this package.
 */
export const isTrilithError = (error: unknown, code?: ErrorCode): error is TrilithError => {
  const known = error as Partial<TrilithError> | null | undefined;
  return known?.name === 'TrilithError' && (code === undefined || known.code === code);
};
