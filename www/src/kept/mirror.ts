// Keeps the saved keys equal to the visitor's strings in database 0 of the cluster.
//
// A TTL runs on two clocks: real time in the browser's store, and virtual time in the cluster, which can be faster or
// slower. The saved key goes when the first of them runs out, so a reload never revives it.
import { typed } from '../asking/words.js';
import type { Source, Word } from '../source/source.js';
import type { Kept } from './kept.js';

/** Keys in flight at once. An imported file can hold any number. */
const BATCH_KEYS = 200;
const NO_TTL = -1;

const inBatches = async <T>(items: readonly T[], work: (item: T) => Promise<void>): Promise<void> => {
  for (let start = 0; start < items.length; start += BATCH_KEYS) await Promise.all(items.slice(start, start + BATCH_KEYS).map(work));
};

export class Mirror {
  readonly #source: Source;
  readonly #kept: Kept;
  /** When saved keys expire in virtual time. */
  readonly #deadlines = new Map<string, { key: Word; atMs: number }>();
  /** The request that read each key's saved value. Replies can arrive out of order. */
  readonly #readIds = new Map<string, number>();

  constructor(source: Source, kept: Kept) {
    this.#source = source;
    this.#kept = kept;
  }

  /** Forgets the previous cluster's clock and request IDs. */
  reset(): void {
    this.#deadlines.clear();
    this.#readIds.clear();
  }

  /** Saves keys as the cluster has them now, reading through `node`. */
  async save(keys: readonly Word[] | 'all', node: number): Promise<void> {
    if (keys === 'all') await this.#kept.load();
    await inBatches(keys === 'all' ? this.#kept.entries.peek().map(([key]) => key) : keys, (key) => this.#saveKey(key, node));
    await this.#kept.load();
  }

  async #saveKey(key: Word, node: number): Promise<void> {
    const [value, ttl] = await Promise.all([this.#source.ask(['GET', key], { node }), this.#source.ask(['PTTL', key], { node })]);
    const error = value.error?.startsWith('WRONGTYPE') ? undefined : value.error ?? ttl.error;
    if (error !== undefined) throw new Error(`cannot read ${typed(key)} back (${error})`);
    if (value.id < (this.#readIds.get(typed(key)) ?? 0)) return;
    this.#readIds.set(typed(key), value.id);
    this.#deadlines.delete(typed(key));
    const ttlMs = Number(ttl.reply);
    if (!(value.reply instanceof Uint8Array) || (ttlMs <= 0 && ttlMs !== NO_TTL)) return this.#kept.put(key, undefined);
    if (ttlMs === NO_TTL) return this.#kept.put(key, value.reply);
    this.#deadlines.set(typed(key), { key, atMs: ttl.askedMs + ttlMs });
    return this.#kept.put(key, value.reply, ttlMs);
  }

  /** Removes the saved keys that have expired in the cluster. */
  async expire(nowMs: number): Promise<void> {
    const due = [...this.#deadlines.values()].filter(({ atMs }) => atMs <= nowMs);
    if (due.length === 0) return;
    for (const { key } of due) this.#deadlines.delete(typed(key));
    await Promise.all(due.map(({ key }) => this.#kept.put(key, undefined)));
    await this.#kept.load();
  }

  /** Writes the saved keys into the cluster, with what is left of their TTLs. Returns their number. */
  async restore(node: number): Promise<number> {
    await this.#kept.load();
    let restored = 0;
    await inBatches(this.#kept.entries.peek(), async ([key, value]) => {
      const deadline = await (await this.#kept.store()).deadline(key);
      if (deadline === undefined) return;
      const ttlMs = Math.max(1, deadline - Date.now());
      const { askedMs, error } = await this.#source.ask(['SET', key, value, ...(deadline > 0 ? ['PX', String(ttlMs)] : [])], { node });
      if (error !== undefined) throw new Error(`Cannot restore the saved key ${typed(key)} (${error}). Reload the page to try again.`);
      if (deadline > 0) this.#deadlines.set(typed(key), { key, atMs: askedMs + ttlMs });
      else this.#deadlines.delete(typed(key));
      restored += 1;
    });
    return restored;
  }
}
