// Writes whose values have to be read first, and the order of writes: what is issued behind such a one waits for it.
import type { MaybePromise } from '../engine/calls.js';
import { isBytes } from './bytes.js';
import type { Change, Put } from './flat.js';

/** A change whose value may still be on its way. */
export type Coming = Exclude<Change, Put> | (Omit<Put, 'value'> & { value: Uint8Array | Promise<Uint8Array> });

const isHere = (change: Coming): change is Change => change.type !== 'put' || isBytes(change.value);

/** The same with bytes of its own: the caller's may change while it waits. */
const arrived = async (change: Coming): Promise<Change> => {
  if (change.type === 'clear') return { ...change, start: change.start.slice(), end: change.end?.slice() };
  const key = change.key.slice();
  if (change.type === 'delete') return { ...change, key };
  const value = isBytes(change.value) ? new Uint8Array(change.value) : change.value;
  return { ...change, key, value: await value };
};

export class InTurn {
  #last: Promise<unknown> | undefined;

  /** Gives `write` the changes: at once, unless they or earlier ones have to be waited for. */
  run<T>(changes: readonly Coming[], write: (changes: readonly Change[]) => MaybePromise<T>): MaybePromise<T> {
    if (!this.#last && changes.every(isHere)) return write(changes);
    const before = this.#last;
    const all = Promise.all(changes.map(arrived));
    // The write that waits for them reports it, in its turn.
    all.catch(() => {});
    const written = (async () => {
      await before;
      const ready = await all;
      // Only its beginning is waited for by the next.
      return { result: write(ready) };
    })();
    const turn = written.catch(() => {});
    this.#last = turn;
    void turn.then(() => {
      if (this.#last === turn) this.#last = undefined;
    });
    return written.then(({ result }) => result);
  }

  /** Fulfilled when everything issued so far has been handed on. */
  async idle(): Promise<void> {
    await this.#last;
  }
}
