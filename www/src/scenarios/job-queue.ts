// The clients of the job queue scenario: a producer, three workers, and an auditor that looks for lost jobs.
// They are generators that resume at fixed virtual times, so the run does not depend on the frame rate.
import type { Reply, Ring } from 'trilith/ring';
import { listIn, textIn } from '../source/cluster/resp.js';
import { Frame } from '../source/frame.js';
import type { JobCounts } from '../source/source.js';

/** Yields until the next tick. */
type Task<Result = void> = Generator<void, Result>;

const JOBS = 40;
const TICK_US = 20_000;
const PUSH_PAUSE_MS = 40;
const WORK_MS = 100;
const POLL_MS = 200;
const RETRY_MS = 100;

// The hash tag puts all keys in one slot, as LMOVE requires.
const WAITING = '{jobs}:waiting';
const ACTIVE = [1, 2, 3].map((worker) => `{jobs}:active:${worker}`);
const DONE = '{jobs}:done';

function* sleep(ring: Ring, ms: number): Task {
  for (const untilMs = ring.nowMs + ms; ring.nowMs < untilMs; ) yield;
}

/** A connection that retries a failed command on the next node. */
class Client {
  retries = 0;
  readonly #ring: Ring;
  #node: number;

  constructor(ring: Ring, node: number) {
    this.#ring = ring;
    this.#node = node;
  }

  *call(...words: string[]): Task<Reply> {
    return (yield* this.callAll([words]))[0]!;
  }

  /** Sends commands concurrently. */
  *callAll(commands: readonly string[][]): Task<Reply[]> {
    for (;;) {
      const results = commands.map((words) => this.#send(words));
      while (results.some(({ isPending }) => isPending)) yield;
      const replies = results.map(({ reply }) => reply);
      if (replies.every((reply) => reply !== undefined)) return replies;
      this.retries += 1;
      this.#node = (this.#node % new Frame(this.#ring.frame()).nodes().length) + 1;
      yield* sleep(this.#ring, RETRY_MS);
    }
  }

  /** The result is filled in one microtask after the reply arrives. It has no reply if the command failed. */
  #send(words: string[]): { isPending: boolean; reply?: Reply } {
    const result = { isPending: true };
    const finish = (reply?: Reply): void => { Object.assign(result, { isPending: false, reply }); };
    try {
      this.#ring.request(words, { node: this.#node }).answer.then(finish, () => { finish(); });
    } catch {
      // The node has left the cluster.
      finish();
    }
    return result;
  }
}

export class JobQueue {
  /** When `tick` is next due, in virtual microseconds. */
  dueUs: number;
  readonly #ring: Ring;
  readonly #clients: Client[];
  readonly #tasks: Task[];
  readonly #acknowledged: string[] = [];
  readonly #completed = new Set<string>();
  #repeated = 0;
  #lost = 0;
  #isFinished = false;

  constructor(ring: Ring) {
    this.#ring = ring;
    this.dueUs = Math.round(ring.nowMs * 1000);
    const producer = new Client(ring, 3);
    const workers = ACTIVE.map((_, index) => new Client(ring, 2 + index));
    this.#clients = [producer, ...workers];
    this.#tasks = [this.#produce(producer), ...workers.map((client, index) => this.#work(client, ACTIVE[index]!)), this.#audit(new Client(ring, 1))];
  }

  get counts(): JobCounts {
    return {
      total: JOBS,
      queued: this.#acknowledged.length,
      completed: this.#completed.size,
      lost: this.#lost,
      repeated: this.#repeated,
      retries: this.#clients.reduce((sum, { retries }) => sum + retries, 0),
      isFinished: this.#isFinished,
    };
  }

  async tick(): Promise<void> {
    // Lets the clients receive the replies that have just arrived.
    await Promise.resolve();
    for (const task of this.#tasks) task.next();
    this.dueUs = this.#isFinished ? Infinity : Math.round(this.#ring.nowMs * 1000) + TICK_US;
  }

  *#produce(client: Client): Task {
    for (let job = 1; job <= JOBS; job++) {
      yield* client.call('RPUSH', WAITING, String(job));
      this.#acknowledged.push(String(job));
      yield* sleep(this.#ring, PUSH_PAUSE_MS);
    }
  }

  *#work(client: Client, active: string): Task {
    for (;;) {
      // An LMOVE whose reply was lost has left its job in the worker's own list.
      const taken = (yield* client.call('LMOVE', WAITING, active, 'LEFT', 'RIGHT')) ?? (yield* client.call('LINDEX', active, '0'));
      yield* sleep(this.#ring, taken === null ? POLL_MS : WORK_MS);
      if (taken === null) continue;
      const job = textIn(taken);
      yield* client.call('SADD', DONE, job);
      if (this.#completed.has(job)) this.#repeated += 1;
      this.#completed.add(job);
      yield* client.call('LREM', active, '0', job);
    }
  }

  /** Reads the keys in the order in which jobs pass through them, so a job that moves meanwhile is still found. */
  *#audit(client: Client): Task {
    for (;;) {
      const expected = [...this.#acknowledged];
      const waiting = yield* client.call('LRANGE', WAITING, '0', '-1');
      const active = yield* client.callAll(ACTIVE.map((key) => ['LRANGE', key, '0', '-1']));
      const done = yield* client.call('SMEMBERS', DONE);
      const pending = [waiting, ...active].flatMap(listIn);
      const found = new Set([...pending, ...listIn(done)].map(textIn));
      this.#lost = expected.filter((job) => !found.has(job)).length;
      this.#isFinished = expected.length === JOBS && pending.length === 0;
      yield* sleep(this.#ring, POLL_MS);
    }
  }
}
