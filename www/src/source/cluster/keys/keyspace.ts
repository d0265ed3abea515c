// One database of the whole cluster. It has its own connections, so that large replies do not delay the status polls.
import type { ReadonlySignal } from '@preact/signals';
import { binaryOf, fromBinary } from '../../../asking/words.js';
import type { Reply, Word } from '../../source.js';
import { Link, type Credentials } from '../link.js';
import { bytesIn, listIn, textIn } from '../resp.js';
import { isStandalone, type Survey } from '../survey.js';

/** A key or pattern with one character per byte, so that it compares and splits as on the server. */
export type Name = string;

export interface Filter {
  pattern: Name;
  /** Empty for all types. */
  type: string;
}

export interface Cluster {
  survey: ReadonlySignal<Survey | undefined>;
  who(): Credentials | undefined;
  pathTo(id: string | undefined): string;
}

/** Lists keys in order, from `start` up to but excluding `end`. An empty `end` is unbounded. */
export interface OrderedKeys {
  range(start: Name, end: Name, limit: number): Promise<Name[]>;
}

const SCAN_COUNT = '2000';

const namesIn = (reply: Reply | undefined): Name[] => listIn(reply).map((name) => binaryOf(bytesIn(name)));

export class Keyspace implements OrderedKeys {
  readonly database: number;
  readonly #cluster: Cluster;
  readonly #links = new Map<string, Link>();
  #isClosed = false;

  constructor(cluster: Cluster, database: number) {
    this.#cluster = cluster;
    this.database = database;
  }

  close(): void {
    this.#isClosed = true;
    for (const link of this.#links.values()) link.end();
  }

  /** A new connection, which the caller must end. */
  connect(path = this.#cluster.pathTo(undefined)): Link {
    if (this.#isClosed) throw new Error(`database ${this.database} is no longer selected`);
    return new Link(path, this.#cluster.who, { database: this.database });
  }

  /** The shared connection to a node. By default it is the node that served the page, which forwards commands for any key. */
  link(id?: string): Link {
    const path = this.#cluster.pathTo(id);
    const known = this.#links.get(path);
    if (known && ['open', 'connecting'].includes(known.state.peek().is)) return known;
    // Do not wait for its backoff.
    known?.end();
    const link = this.connect(path);
    this.#links.set(path, link);
    return link;
  }

  ask(...words: Word[]): Promise<Reply> {
    return this.link().ask(...words);
  }

  /** The nodes that together list every available key. */
  #shards(): Link[] {
    const survey = this.#cluster.survey.peek();
    if (isStandalone(survey)) return [this.link()];
    return (survey?.nodes ?? []).filter(({ heard }) => heard).map(({ member }) => this.link(member.id));
  }

  async size(): Promise<number> {
    const sizes = await Promise.all(this.#shards().map((link) => link.ask('DBSIZE')));
    return sizes.map(Number).reduce((sum, size) => sum + size, 0);
  }

  async range(start: Name, end: Name, limit: number): Promise<Name[]> {
    const lists = await Promise.all(this.#shards().map((link) => link.ask('SCANRANGE', fromBinary(start), fromBinary(end), 'LIMIT', String(limit))));
    // A range that has just changed its leader may be listed twice.
    return [...new Set(lists.flatMap(namesIn))].sort().slice(0, limit);
  }

  /** Yields the matching keys in batches, which may be empty, each with the node that listed it. */
  async *scan({ pattern, type }: Filter, signal: AbortSignal): AsyncGenerator<{ names: Name[]; link: Link }, void> {
    for (const link of this.#shards()) {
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
