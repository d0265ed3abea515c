// Keeps a ring from one visit to the next: as its script, which is done again when the ring is opened.
//
// Not as its nodes' data. A simulated disk loses or tears what was not synced at the very moment that a crash is asked for,
// and answers in virtual time; IndexedDB does neither, and a run over it would no longer follow from its seed. The script is
// also smaller, and whatever version replays it cannot misread it as data.
import { TrilithError } from '../store/errors.js';

/** Custom storage for a ring's script. */
export interface RingStorage {
  /** Returns the saved script, or `undefined` if there is none. */
  load(): Promise<string | undefined>;
  /** Replaces the saved script. */
  save(script: string): Promise<void>;
}

const SCRIPTS = 'scripts';

const done = <T>(request: IDBRequest<T>): Promise<T> =>
  new Promise((resolve, reject) => {
    request.onsuccess = () => { resolve(request.result); };
    request.onerror = () => { reject(request.error!); };
  });

/** A request succeeds before its transaction commits. Until the commit, a reload or a full quota undoes it. */
const committed = (transaction: IDBTransaction): Promise<void> =>
  new Promise((resolve, reject) => {
    const fail = (): void => { reject(transaction.error ?? new Error("the transaction on the ring's script was aborted")); };
    transaction.oncomplete = () => { resolve(); };
    transaction.onabort = fail;
    // When Chromium closes a connection by force, a transaction that is committing may get no event of its own.
    transaction.db.onclose = fail;
  });

/** The script of this name, in IndexedDB. */
export const inIndexedDb = (name: string): RingStorage => {
  const within = async <T>(mode: IDBTransactionMode, use: (scripts: IDBObjectStore) => IDBRequest<T>): Promise<T> => {
    if (typeof indexedDB === 'undefined') {
      throw new TrilithError('invalid', 'IndexedDB is not available (pass storage: { load, save } instead)');
    }
    let database: IDBDatabase | undefined;
    try {
      const opening = indexedDB.open('trilith rings', 1);
      opening.onupgradeneeded = () => { opening.result.createObjectStore(SCRIPTS); };
      database = await done(opening);
      const transaction = database.transaction(SCRIPTS, mode);
      const request = use(transaction.objectStore(SCRIPTS));
      await committed(transaction);
      return request.result;
    } catch (error) {
      throw TrilithError.from(error);
    } finally {
      database?.close();
    }
  };
  return {
    load: () => within('readonly', (scripts) => scripts.get(name) as IDBRequest<string | undefined>),
    save: async (script) => { await within('readwrite', (scripts) => scripts.put(script, name)); },
  };
};

/** What was done is kept so much later, together with what is done meanwhile. */
const SAVE_AFTER_MS = 1000;

/** Saves a ring's script by and by. */
export class Keeper {
  readonly #storage: RingStorage;
  readonly #script: () => string;
  #timer: ReturnType<typeof setTimeout> | undefined;
  /** Scripts are saved one behind the other: the newest is the last. */
  #saved: Promise<void> = Promise.resolve();

  constructor(storage: RingStorage, script: () => string) {
    this.#storage = storage;
    this.#script = script;
  }

  /** Something was done. */
  note(): void {
    this.#timer ??= setTimeout(() => {
      // Who wants to know whether it is saved calls `save`.
      this.save().catch(() => {});
    }, SAVE_AFTER_MS);
  }

  /** The script is taken at once. */
  async save(): Promise<void> {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const script = this.#script();
    const saved = this.#saved.then(() => this.#storage.save(script));
    this.#saved = saved.catch(() => {});
    await saved;
  }
}
