// One client session over connections that come and go, to any node. A command never runs in another state than the user
// has set up: settings are repeated on each new connection first, and a transaction that lost its connection blocks
// further commands until the user ends it.
import { signal } from '@preact/signals';
import type { Reply, Word } from '../source.js';
import { Link, type Credentials } from './link.js';
import { listIn, Refusal } from './resp.js';
import { keywordOf, settingsOf, type Setting } from './settings.js';

interface Connection {
  link: Link;
  /** The settings that the node knows, each with the link's count of losses when it was sent. */
  applied: WeakMap<Setting, number>;
  /** Commands go one at a time: the reply to one decides the state for the next. */
  last: Promise<unknown>;
  /** The command that awaits its reply. */
  running?: Promise<Reply>;
}

/** Lasts from the first WATCH or MULTI on. */
interface Transaction {
  connection: Connection;
  /** The link's count of losses when it began. */
  losses: number;
  /** What each command since MULTI would set; undefined before MULTI. */
  queued: Setting[][] | undefined;
}

const UNBLOCK_TIMEOUT_MS = 2000;
/** Longer strings in a reply are truncated. */
const MAX_STRING_BYTES = 256 * 1024;

const isLost = ({ connection, losses }: Transaction): boolean => connection.link.losses !== losses;

export class Client {
  /** In the order in which they were made. */
  readonly settings = signal<readonly Setting[]>([]);
  readonly transaction = signal<Transaction | undefined>(undefined);
  readonly #connections = new Map<string, Connection>();
  readonly #credentials: () => Credentials | undefined;
  #cancellations = 0;

  constructor(credentials: () => Credentials | undefined) {
    this.#credentials = credentials;
  }

  /** Asks the node that a path leads to; during a transaction, the node at which that began. */
  ask(words: readonly Word[], path: string): Promise<Reply> {
    if (words.length === 1 && keywordOf(words[0]) === 'RESET') return Promise.resolve(this.#reset());
    const connection = this.transaction.peek()?.connection ?? this.#connection(path);
    const cancellations = this.#cancellations;
    const reply = connection.last.then(() => {
      if (cancellations !== this.#cancellations) throw new Error('not sent: cancelled');
      connection.running = this.#run(words, connection).finally(() => { connection.running = undefined; });
      return connection.running;
    });
    connection.last = reply.catch(() => {});
    return reply;
  }

  /** Cancels the running commands, and drops those that wait for them. */
  cancel(): void {
    this.#cancellations += 1;
    for (const [path, connection] of this.#connections) void this.#interrupt(path, connection);
  }

  /** Prefers CLIENT UNBLOCK, because disconnecting loses an element that is being popped. */
  async #interrupt(path: string, connection: Connection): Promise<void> {
    const { link, running } = connection;
    if (!running) return;
    const control = new Link(path, this.#credentials);
    const unblocked = control.ask('CLIENT', 'UNBLOCK', link.clientId, 'ERROR').then(() => running);
    await Promise.race([unblocked, running, new Promise((resolve) => setTimeout(resolve, UNBLOCK_TIMEOUT_MS))]).catch(() => {});
    control.end();
    if (connection.running !== running) return;
    this.#connections.delete(path);
    link.end('cancelled by closing the connection; the command may have taken effect');
  }

  #connection(path: string): Connection {
    let connection = this.#connections.get(path);
    if (!connection) {
      connection = { link: new Link(path, this.#credentials), applied: new WeakMap(), last: Promise.resolve() };
      this.#connections.set(path, connection);
    }
    return connection;
  }

  /** Closes every connection, as a node would reset only its own. New ones belong to the user who has signed in. */
  #reset(): Reply {
    for (const { link } of this.#connections.values()) link.end();
    this.#connections.clear();
    this.settings.value = [];
    this.transaction.value = undefined;
    return 'RESET';
  }

  async #run(words: readonly Word[], connection: Connection): Promise<Reply> {
    const verb = keywordOf(words[0]);
    const transaction = this.transaction.peek();
    if (transaction && isLost(transaction)) return this.#answerLost(verb, transaction);
    if (transaction && transaction.connection !== connection) throw new Error('not sent: a transaction is in progress on another node');
    const settings = settingsOf(words);
    // The user may have signed in since the node asked for a password.
    if (connection.link.state.peek().is === 'locked') await connection.link.greet();
    // A transaction begins only where all settings hold, and stays on that connection.
    if (!transaction) await this.#restore(connection, settings);
    try {
      const reply = await connection.link.askTruncated(MAX_STRING_BYTES, words);
      this.#record(verb, settings, reply, connection);
      return reply;
    } catch (error) {
      // An EXEC that fails, or is never answered, ends the transaction too.
      const isAborted = error instanceof Refusal && error.message.startsWith('EXECABORT');
      if (verb === 'EXEC' && (words.length === 1 || isAborted) && transaction?.queued) this.transaction.value = undefined;
      throw error;
    }
  }

  #answerLost(verb: string, { queued }: Transaction): Reply {
    const ends = verb === 'DISCARD' || (verb === 'UNWATCH' && !queued);
    if (ends || verb === 'EXEC') this.transaction.value = undefined;
    if (ends) return 'OK';
    const what = queued ? 'the open transaction' : 'the watched keys';
    if (verb === 'EXEC') throw new Error(`nothing was executed: the connection was lost, which discarded ${what}; start again`);
    throw new Error(`not sent: the connection was lost, which discarded ${what}; enter DISCARD, then start again`);
  }

  /** Sends the settings that this connection lacks, except those that the next command replaces. */
  async #restore({ link, applied }: Connection, replacing: readonly Setting[]): Promise<void> {
    for (const setting of this.settings.peek()) {
      if (applied.get(setting) === link.losses || replacing.some(({ name }) => name === setting.name)) continue;
      try {
        await link.ask(...setting.words);
      } catch (cause) {
        if (!(cause instanceof Refusal)) throw cause;
        const cure = 'run it again or enter RESET';
        throw new Error(`not sent: the earlier ${setting.name} failed on a new connection (${cause.message}); ${cure}`, { cause });
      }
      applied.set(setting, link.losses);
    }
  }

  /** Records what a successful command has changed. */
  #record(verb: string, settings: Setting[], reply: Reply, connection: Connection): void {
    const queued = this.transaction.peek()?.queued;
    const { losses } = connection.link;
    if (queued && reply === 'QUEUED') {
      queued.push(settings);
    } else if (verb === 'MULTI' || verb === 'WATCH') {
      this.transaction.value = { connection, losses, queued: verb === 'MULTI' ? [] : undefined };
    } else if (verb === 'EXEC' || verb === 'DISCARD' || verb === 'UNWATCH') {
      this.transaction.value = undefined;
      const hasFailed = (one: Reply): boolean => typeof one === 'string' && one.startsWith('(error)');
      this.#keep(listIn(reply).flatMap((one, at) => (hasFailed(one) ? [] : queued?.[at] ?? [])), connection);
    } else {
      this.#keep(settings, connection);
    }
  }

  #keep(settings: readonly Setting[], { link, applied }: Connection): void {
    for (const setting of settings) {
      this.settings.value = [...this.settings.peek().filter(({ name }) => name !== setting.name), setting];
      applied.set(setting, link.losses);
    }
  }
}
