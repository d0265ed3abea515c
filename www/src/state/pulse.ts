// How the ring does from moment to moment: answers a second, and how long clients waited. In bins of virtual time.
import type { TraceRow } from '../source/trace.js';

export const BIN_MS = 250;
const BINS = 160;

interface Bin {
  done: number;
  refused: number;
  unknown: number;
  waitedMs: number[];
}

/** Columns for a plot; `null` where nothing was answered. */
export interface Series {
  seconds: number[];
  donePerS: number[];
  refusedPerS: number[];
  unknownPerS: number[];
  median: (number | null)[];
  p99: (number | null)[];
}

const part = (sorted: readonly number[], share: number): number | null =>
  sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? null;

export class Pulse {
  readonly #bins = new Map<number, Bin>();
  #last = 0;

  clear(): void {
    this.#bins.clear();
    this.#last = 0;
  }

  take(rows: readonly TraceRow[], nowMs: number): void {
    this.#last = Math.floor(nowMs / BIN_MS);
    for (const { kind, atMs, detail, more } of rows) {
      if (kind !== 'answered') continue;
      const at = Math.floor(atMs / BIN_MS);
      let bin = this.#bins.get(at);
      if (!bin) this.#bins.set(at, (bin = { done: 0, refused: 0, unknown: 0, waitedMs: [] }));
      if (detail === 0) {
        bin.done += 1;
        bin.waitedMs.push(atMs - more);
      } else if (detail === 1) {
        bin.refused += 1;
      } else {
        bin.unknown += 1;
      }
    }
    for (const at of this.#bins.keys()) if (at <= this.#last - BINS) this.#bins.delete(at);
  }

  /** The bins that are complete. */
  series(): Series {
    const series: Series = { seconds: [], donePerS: [], refusedPerS: [], unknownPerS: [], median: [], p99: [] };
    const first = Math.min(...this.#bins.keys(), this.#last);
    for (let at = Math.max(first, this.#last - BINS + 1); at < this.#last; at++) {
      const bin = this.#bins.get(at);
      const waited = bin?.waitedMs.toSorted((one, other) => one - other) ?? [];
      series.seconds.push((at * BIN_MS) / 1000);
      series.donePerS.push(((bin?.done ?? 0) * 1000) / BIN_MS);
      series.refusedPerS.push(((bin?.refused ?? 0) * 1000) / BIN_MS);
      series.unknownPerS.push(((bin?.unknown ?? 0) * 1000) / BIN_MS);
      series.median.push(part(waited, 0.5));
      series.p99.push(part(waited, 0.99));
    }
    return series;
  }
}
