// One database of the whole cluster. It has its own connections, so that large replies do not delay the status polls.
import type { ReadonlySignal } from '@preact/signals';
import type { Reply, Word } from '../../source.js';
import { Link, type Credentials } from '../link.js';
import { isStandalone, type Survey } from '../survey.js';
import { isApplied, isUnchanged, readCoverage, sleep, type Coverage } from './coverage.js';
import { Shards } from './shards.js';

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

/** How long the leaders must be unchanged before a listing is repeated. */
const STABLE_MS = 1000;

export class Keyspace {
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

  /** A frozen or partitioned node leaves its connection open, and a scan would wait for it forever. */
  disconnectDownNodes(): void {
    for (const { isDown, member } of this.#cluster.survey.peek()?.nodes ?? []) {
      if (isDown) this.#links.get(this.#cluster.pathTo(member.id))?.end();
    }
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

  #coverage(): Promise<Coverage> {
    const nodes = this.#cluster.survey.peek()?.nodes ?? [];
    return readCoverage(nodes.filter(({ heard }) => heard).map(({ member }) => this.link(member.id)));
  }

  async #stableCoverage(signal: AbortSignal): Promise<Coverage> {
    for (let before: Coverage | undefined; ; await sleep(STABLE_MS)) {
      signal.throwIfAborted();
      const current = await this.#coverage();
      if (before && isUnchanged(before, current)) return current;
      before = current;
    }
  }

  /** Repeats `list` until one run has covered every range. The results of the other runs go to `onPartial`. */
  async read<T>(list: (shards: Shards) => Promise<T>, signal: AbortSignal, onPartial: (result: T | undefined) => void): Promise<T> {
    // In standalone mode any node lists all keys, or fails.
    if (isStandalone(this.#cluster.survey.peek())) return list(new Shards([this.link()]));
    for (let before = await this.#coverage(); ; before = await this.#stableCoverage(signal)) {
      const isReady = await isApplied(before);
      signal.throwIfAborted();
      const run = list(new Shards(before.links));
      // An error during a failover is retried too. Any other is thrown by returning `run`.
      const result = await run.catch(() => undefined);
      if (isReady && isUnchanged(before, await readCoverage(before.links))) return run;
      onPartial(result);
    }
  }
}
