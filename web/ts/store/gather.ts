// What is issued within one turn of the event loop goes to the store as one call: writes as one write, and reads as one
// getMany where each call is a message. Calls keep their order: whatever is of another kind sends what was gathered first.
import { WRITES, type Answer, type Args, type Backend, type MaybePromise, type Method } from '../engine/calls.js';
import { queueMicrotask } from '../platform/timers.js';
import { isTrilithError, type TrilithError } from './errors.js';
import { decodeValues, encodeKeys, joined } from './flat.js';

/** A write is sent when it has become so long, even if the turn goes on. */
const WRITE_BYTES = 1 << 20;

interface Writes {
  parts: Uint8Array[];
  bytes: number;
  /** All of them only delete. */
  frees: boolean;
  /** What `#growths` was when it was sent. */
  growth: number;
  done: Promise<void>;
  settle(result: MaybePromise<void>): void;
  fail(error: unknown): void;
}

interface Read {
  key: Uint8Array;
  resolve(value: MaybePromise<Uint8Array | undefined>): void;
  reject(error: unknown): void;
}

export class Gathered implements Backend {
  readonly #backend: Backend;
  #writes: Writes | undefined;
  #reads: Read[] = [];
  #isScheduled = false;
  /** Counts what was sent that may need room. */
  #growths = 0;
  /** Deletes are sent apart from other writes, as the storage has been full. */
  #isApart = false;
  /** Counts the gathered writes that have ended, however that was. */
  writesEnded = 0;

  constructor(backend: Backend) {
    this.#backend = backend;
  }

  get isHere(): boolean {
    return this.#backend.isHere;
  }

  call<M extends Method>(method: M, ...args: Args<M>): MaybePromise<Answer<M>> {
    this.#send();
    if (WRITES.has(method)) this.#growths++;
    return this.#backend.call(method, ...args);
  }

  /** `frees`: they only delete, for which there is room where there is none for anything else. */
  write(operations: Uint8Array, frees: boolean): Promise<void> {
    this.#sendReads();
    if (this.#isApart && this.#writes?.frees === !frees) this.#sendWrites();
    const writes = (this.#writes ??= this.#newWrites());
    writes.parts.push(operations);
    writes.bytes += operations.length;
    writes.frees &&= frees;
    if (writes.bytes >= WRITE_BYTES) this.#sendWrites();
    return frees ? this.#freed(writes, operations) : writes.done;
  }

  /** Deletes that were refused only because they were written together with what needs room are written by themselves. */
  async #freed(writes: Writes, operations: Uint8Array): Promise<void> {
    try {
      await writes.done;
    } catch (error) {
      if (writes.frees || !isTrilithError(error, 'full')) throw error;
      this.#isApart = true;
      // Behind a later put they might delete what it has written.
      if (this.#growths !== writes.growth) throw error;
      await this.#backend.call('write', operations);
    }
  }

  get(key: Uint8Array): MaybePromise<Uint8Array | undefined> {
    this.#sendWrites();
    if (this.#backend.isHere && this.#reads.length === 0) return this.#backend.call('get', key, undefined);
    this.#schedule();
    return new Promise((resolve, reject) => this.#reads.push({ key, resolve, reject }));
  }

  close(): Promise<void> {
    this.#send();
    return this.#backend.close();
  }

  terminate(error: TrilithError): void {
    this.#backend.terminate(error);
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    queueMicrotask(() => {
      this.#isScheduled = false;
      this.#send();
    });
  }

  #send(): void {
    this.#sendWrites();
    this.#sendReads();
  }

  #newWrites(): Writes {
    this.#schedule();
    let settle!: Writes['settle'];
    let fail!: Writes['fail'];
    const done = new Promise<void>((resolve, reject) => {
      settle = resolve;
      fail = reject;
    });
    const count = (): void => { this.writesEnded += 1; };
    done.then(count, count);
    return { parts: [], bytes: 0, frees: true, growth: 0, done, settle, fail };
  }

  #sendWrites(): void {
    const writes = this.#writes;
    if (!writes) return;
    this.#writes = undefined;
    if (!writes.frees) writes.growth = ++this.#growths;
    try {
      writes.settle(this.#backend.call('write', joined(writes.parts)));
    } catch (error) {
      writes.fail(error);
    }
  }

  #sendReads(): void {
    const reads = this.#reads;
    const [only] = reads;
    if (!only) return;
    this.#reads = [];
    try {
      if (reads.length === 1) only.resolve(this.#backend.call('get', only.key, undefined));
      else void this.#sendMany(reads);
    } catch (error) {
      only.reject(error);
    }
  }

  async #sendMany(reads: readonly Read[]): Promise<void> {
    try {
      const flat = await this.#backend.call('getMany', encodeKeys(reads.map(({ key }) => key)));
      const values = decodeValues(flat);
      for (const [at, read] of reads.entries()) read.resolve(values[at]?.slice());
    } catch (error) {
      for (const read of reads) read.reject(error);
    }
  }
}
