// A whole cluster inside one page: real nodes, each with its own store, over a simulated network. It is the code of the
// native node and of its simulator; this gives it promises, types and a clock.
import { TextDecoder } from '../platform/builtins.js';
import { Opaque } from '../store/opaque.js';
import type { Ring as Inner } from '../wasm-ring/types.js';
import { checkProperties } from '../store/arguments.js';
import { TrilithError } from '../store/errors.js';
import { Clock } from './clock.js';
import type { Keeper } from './kept.js';
import type { NodeView } from './node-view.js';
import type { AskOptions, Load, Packet, Reply, Request, RingEvent, RingSetup, Setting, Verdict } from './options.js';

/** An error reply from a simulated node. */
export class RingError extends Error {
  override readonly name = 'RingError';
  /**
   * The first word of the reply in lower case, such as `wrongtype`. `unknown` means that the write may or may not take
   * effect. After any other code, nothing was written.
   */
  readonly code: string;

  constructor(reply: string) {
    const code = reply.split(' ', 1)[0]!.toLowerCase();
    const cure = {
      unknown: 'read the key to find out whether the write took effect',
      refused: 'use another node, or restart this one',
    }[code];
    super(cure === undefined ? reply : `${reply}; ${cure}`);
    this.code = code;
  }
}

interface InnerAnswer {
  id: number;
  error?: string;
  value?: Reply;
}

interface Asked {
  resolve(reply: Reply): void;
  reject(error: unknown): void;
}

/** The names of kinds of events, of messages, and how long a row is: the same for all rings of a module. */
export interface Names {
  events: ReadonlyMap<number, string>;
  messages: readonly string[];
  columns: number;
}

const textOf = (reply: Reply): string => {
  if (typeof reply === 'string') return reply;
  return reply instanceof Uint8Array ? new TextDecoder().decode(reply) : String(reply);
};

/**
 * A simulated cluster, created by `openRing` or `replayRing`. Its nodes run the server's code, each with its own
 * store, on a simulated network, disk and clock. Nodes are numbered from 1.
 */
export class Ring extends Opaque implements Disposable {
  readonly #inner: Inner;
  readonly #names: Names;
  readonly #clock: Clock;
  readonly #keeper: Keeper | undefined;
  /** Whether time passes for who awaits an answer. */
  readonly #isDriven: boolean;
  readonly #asked = new Map<number, Asked>();
  #ended: TrilithError | undefined;

  /** @internal */
  constructor(inner: Inner, names: Names, setup: RingSetup, keeper?: Keeper) {
    super();
    this.#inner = inner;
    this.#keeper = keeper;
    this.#names = names;
    this.#isDriven = setup.time !== 'told';
    const clocked = {
      advance: (ms: number): void => { this.#do(() => { inner.advance(ms); }); },
      advanceToEvent: (): void => { this.#do(() => { inner.advanceToEvent(); }); },
      handOut: () => this.#handOut(),
    };
    this.#clock = new Clock(clocked, setup.onAdvance ?? (() => {}), (error) => { this.#end(TrilithError.from(error)); });
    if (setup.time === 'wall') this.#clock.start(setup.speed ?? 1);
  }

  /** Calls into the instance. Its errors have codes in capitals. */
  #do<T>(call: () => T): T {
    if (this.#ended) throw this.#ended;
    this.#keeper?.note();
    try {
      return call();
    } catch (error) {
      const { code, message } = error as { code?: string; message?: string };
      if (code !== 'INVALID' && code !== 'FAILED') throw TrilithError.from(error);
      throw new TrilithError(code === 'INVALID' ? 'invalid' : 'failed', message ?? '', { cause: error });
    }
  }

  /** @internal The instance has ended, or the ring was closed. */
  #end(error: TrilithError): void {
    this.#ended ??= error;
    this.#clock.stop();
    for (const { reject } of this.#asked.values()) reject(error);
    this.#asked.clear();
  }

  /** @internal */
  poison(message: string): void {
    this.#end(new TrilithError('lost', `the ring panicked (${message})`));
  }

  #handOut(): { handed: number; awaited: number } {
    const answers = this.#do(() => this.#inner.answers()) as InnerAnswer[];
    let handed = 0;
    for (const { id, error, value } of answers) {
      const asked = this.#asked.get(id);
      if (!asked) continue;
      this.#asked.delete(id);
      handed += 1;
      if (error === undefined) asked.resolve(value ?? null);
      else asked.reject(new RingError(error));
    }
    return { handed, awaited: this.#asked.size };
  }

  #await(id: number): Promise<Reply> {
    const answer = new Promise<Reply>((resolve, reject) => this.#asked.set(id, { resolve, reject }));
    if (this.#isDriven) this.#clock.await();
    return answer;
  }

  // Asking

  /**
   * Sends a command such as `['SET', 'key', 'value']` and returns the reply.
   *
   * @throws {RingError} on an error reply
   */
  async ask(words: readonly (string | Uint8Array)[], options?: AskOptions): Promise<Reply> {
    return this.request(words, options).answer;
  }

  /** Like `ask()`, but also returns the request ID. Throws synchronously if the request cannot be sent. */
  request(words: readonly (string | Uint8Array)[], options: AskOptions = {}): Request {
    checkProperties(options, ['node', 'w', 'r', 'weak'], 'options');
    const { node = 1, ...how } = options;
    const given = Object.fromEntries(Object.entries(how).filter(([, value]) => value !== undefined));
    const id = this.#do(() => this.#inner.ask(node, [...words], given));
    return { id, answer: this.#await(id) };
  }

  /** Runs a command under `EXPLAIN`, which reports its path through the cluster. */
  async explain(words: readonly (string | Uint8Array)[], options: Pick<AskOptions, 'node'> = {}): Promise<Reply> {
    checkProperties(options, ['node'], 'options');
    const { node = 1 } = options;
    return this.#await(this.#do(() => this.#inner.explain(node, [...words])));
  }

  /** Sets a key with `SET`. */
  async put(key: string, value: string | Uint8Array, options?: AskOptions): Promise<void> {
    await this.ask(['SET', key, value], options);
  }

  /** Reads a key with `GET`. Returns the value as a string, or `undefined` if the key does not exist. */
  async get(key: string, options?: AskOptions): Promise<string | undefined> {
    const reply = await this.ask(['GET', key], options);
    return reply === null ? undefined : textOf(reply);
  }

  /** Deletes a key with `DEL` and returns whether it existed. */
  async delete(key: string, options?: AskOptions): Promise<boolean> {
    return (await this.ask(['DEL', key], options)) === 1;
  }

  // Time

  /** Virtual milliseconds since the ring was opened. */
  get nowMs(): number {
    return this.#do(() => this.#inner.nowMs);
  }

  /** Advances virtual time by `ms` milliseconds. */
  advance(ms: number): void {
    this.#do(() => { this.#inner.advance(ms); });
    this.#handOut();
  }

  /** Advances virtual time to the next scheduled simulator event. */
  step(): void {
    this.#do(() => { this.#inner.step(); });
    this.#handOut();
  }

  /** Advances virtual time until the trace has a new event, by at most 10 seconds. */
  advanceToEvent(): void {
    this.#do(() => { this.#inner.advanceToEvent(); });
    this.#handOut();
  }

  /** Advances virtual time continuously, at `speed` times the wall clock. */
  start(speed = 1): void {
    if (!(speed > 0 && Number.isFinite(speed))) {
      throw new TrilithError('invalid', `speed must be a finite number above 0, got ${speed}`);
    }
    this.#do(() => { this.#clock.start(speed); });
  }

  /** Stops following the wall clock. Time still advances while a reply is pending, except with `time: 'told'`. */
  stop(): void {
    this.#clock.pause();
    if (this.#isDriven && this.#asked.size > 0) this.#clock.await();
  }

  // Doing

  /** Kills a node's process. With `power: true`, simulates a power failure, which loses unsynced data. */
  kill(node: number, options: { power?: boolean | undefined } = {}): void {
    checkProperties(options, ['power'], 'options');
    this.#do(() => { this.#inner.kill(node, options.power); });
  }

  /** Starts a node, killing it first if it is running. */
  restart(node: number): void {
    this.#do(() => { this.#inner.restart(node); });
  }

  /** Suspends a node's process. */
  pause(node: number): void {
    this.#do(() => { this.#inner.pause(node); });
  }

  /** Resumes a paused node. */
  resume(node: number): void {
    this.#do(() => { this.#inner.resume(node); });
  }

  /** Erases a node's disk. A new, empty node with the same number joins in its place. */
  wipe(node: number): void {
    this.#do(() => { this.#inner.wipe(node); });
  }

  /** Partitions the network into groups of nodes. Unlisted nodes form one more group. */
  partition(groups: readonly (readonly number[])[]): void {
    this.#do(() => { this.#inner.partition(groups); });
  }

  /** Ends the partition. Packet delay and loss stay in effect. */
  heal(): void {
    this.#do(() => { this.#inner.heal(); });
  }

  /** Delays packets by up to `ms` milliseconds, for one node or for all. 0 removes the delay. */
  delay(ms: number, node?: number): void {
    this.#do(() => { this.#inner.delay(ms, node); });
  }

  /** Drops a fraction of packets, from 0 to 1, for one node or for all. */
  drop(share: number, node?: number): void {
    this.#do(() => { this.#inner.drop(share, node); });
  }

  /** Sets the offset of a node's wall clock in milliseconds, at most one day in either direction. */
  skew(node: number, ms: number): void {
    this.#do(() => { this.#inner.skew(node, ms); });
  }

  /** Adds a node to the cluster. */
  addNode(): void {
    this.#do(() => { this.#inner.addNode(); });
  }

  /** Moves a node's replicas to other nodes, then removes it from the cluster. */
  drainNode(node: number): void {
    this.#do(() => { this.#inner.drainNode(node); });
  }

  /** Sets the replication factor, write quorum and read quorum. */
  setQuorum(n: number, w: number, r: number): void {
    this.#do(() => { this.#inner.setQuorum(n, w, r); });
  }

  /** Starts, changes or stops a generated workload. */
  load(load: Load): void {
    checkProperties(load, ['perS', 'keys', 'pattern', 'reads', 'valueBytes'], 'load');
    this.#do(() => { this.#inner.load(load); });
  }

  /** Performs an action in script syntax, such as `'kill 2'`. Returns the request ID if the action is a request. */
  act(action: string): number | undefined {
    return this.#do(() => this.#inner.act(action));
  }

  /** Returns a warning if an action could lose data despite N, W and R. Does not perform the action. */
  price(action: string): string | undefined {
    return this.#do(() => this.#inner.price(action));
  }

  // Seeing

  /** Like `events()`, but returns a flat array with 10 numbers per event, in the field order of `RingEvent`. */
  rows(): Float64Array {
    return this.#do(() => this.#inner.events());
  }

  /** Returns the trace events since the last call to `events()` or `rows()`. */
  events(): RingEvent[] {
    const rows = this.rows();
    const events: RingEvent[] = [];
    for (let at = 0; at < rows.length; at += this.#names.columns) {
      const [atMs, kind, node, other, range, term, index, id, detail, more] = rows.subarray(at) as unknown as [
        number, number, number, number, number, number, number, number, number, number,
      ];
      const name = this.#names.events.get(kind) ?? String(kind);
      events.push({ atMs, kind: name, node, other, range, term, index, id, detail, more });
    }
    return events;
  }

  /** The names of message types. Frames and trace events refer to them by index. */
  get messageKinds(): readonly string[] {
    return this.#names.messages;
  }

  /** Number of events dropped before the last `events()` or `rows()` result. At most 100,000 are buffered. */
  get eventsDropped(): number {
    return this.#do(() => this.#inner.eventsDropped);
  }

  /**
   * Returns the current nodes, ranges, packets and requests as a flat array, for rendering. The layout is documented
   * in `web/src/ring/mod.rs` in the repository.
   */
  frame(withHeartbeats = false): Float64Array {
    return this.#do(() => this.#inner.frame(withHeartbeats));
  }

  /** Decodes one of the last 2,000 packets. Returns `undefined` for older and heartbeat-only packets. */
  packet(id: number): Packet | undefined {
    return this.#do(() => this.#inner.packet(id) as Packet | undefined);
  }

  /** Returns the internal state of a node. */
  inspect(node: number): NodeView {
    return this.#do(() => this.#inner.inspect(node) as NodeView);
  }

  /** Returns the current configuration and injected faults. */
  setting(): Setting {
    return this.#do(() => this.#inner.setting() as Setting);
  }

  /** Checks the run so far for lost writes, stale reads and linearizability. */
  check(): Verdict {
    return this.#do(() => this.#inner.check() as Verdict);
  }

  /** Returns a script that reproduces the run when passed to `replayRing`. */
  script(): string {
    return this.#do(() => this.#inner.script());
  }

  /** Saves the script now, if the ring has a `storage`. Changes are also saved automatically within a second. */
  async save(): Promise<void> {
    if (this.#ended) throw this.#ended;
    await this.#keeper?.save();
  }

  /** Returns a hash of the trace. Identical runs have the same hash in browsers, Node and `trilith sim`. */
  traceHash(): string {
    return this.#do(() => this.#inner.traceHash());
  }

  /** Stops the ring and frees its memory. Pending requests reject with `closed`. */
  close(): void {
    if (this.#ended) return;
    this.#keeper?.save().catch(() => {});
    this.#end(new TrilithError('closed', 'the ring is closed'));
    this.#inner.free();
  }

  /** Calls `close()`. */
  [Symbol.dispose](): void {
    this.close();
  }
}
