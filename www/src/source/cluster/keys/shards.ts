// Counts and lists the keys of a fixed set of nodes. `Keyspace.read` checks that they cover the whole database.
import { binaryOf, fromBinary } from '../../../asking/words.js';
import type { Reply } from '../../source.js';
import type { Link } from '../link.js';
import { bytesIn, listIn, textIn } from '../resp.js';
import type { Filter, Name, OrderedKeys } from './keyspace.js';

const SCAN_COUNT = '2000';

const namesIn = (reply: Reply | undefined): Name[] => listIn(reply).map((name) => binaryOf(bytesIn(name)));

export class Shards implements OrderedKeys {
  readonly #links: readonly Link[];

  constructor(links: readonly Link[]) {
    this.#links = links;
  }

  async size(): Promise<number> {
    const sizes = await Promise.all(this.#links.map((link) => link.ask('DBSIZE')));
    return sizes.map(Number).reduce((sum, size) => sum + size, 0);
  }

  async range(start: Name, end: Name, limit: number): Promise<Name[]> {
    const lists = await Promise.all(this.#links.map((link) => link.ask('SCANRANGE', fromBinary(start), fromBinary(end), 'LIMIT', String(limit))));
    // A range that has just changed its leader may be listed twice.
    return [...new Set(lists.flatMap(namesIn))].sort().slice(0, limit);
  }

  /** Yields the matching keys in batches, which may be empty, each with the node that listed it. */
  async *scan({ pattern, type }: Filter, signal: AbortSignal): AsyncGenerator<{ names: Name[]; link: Link }, void> {
    for (const link of this.#links) {
      let cursor = '0';
      do {
        const [next, names] = listIn(await link.ask('SCAN', cursor, 'MATCH', fromBinary(pattern), 'COUNT', SCAN_COUNT, ...(type ? ['TYPE', type] : [])));
        if (signal.aborted) return;
        cursor = textIn(next);
        yield { names: namesIn(names), link };
      } while (cursor !== '0');
    }
  }
}
