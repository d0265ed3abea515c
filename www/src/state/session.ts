// The visitor's connection to the simulated cluster: their commands, their database and their saved keys.
import { signal } from '@preact/signals';
import { commandOf } from '../asking/commands.js';
import { Exchanges } from '../asking/exchanges.js';
import { readable, textOf } from '../asking/words.js';
import { Kept } from '../kept/kept.js';
import { Mirror } from '../kept/mirror.js';
import { writtenKeys } from '../kept/written-keys.js';
import { readContents, type Contents } from '../source/contents.js';
import type { Asked, Reply, Source, Word } from '../source/source.js';

/** The commands that can change database 0 from another one. */
const CROSS_DATABASE = ['COPY', 'FLUSHALL', 'MOVE'];

const replyOf = ({ reply, error }: Asked): Reply => {
  if (error !== undefined) throw new Error(error);
  return reply ?? null;
};

export class Session {
  readonly exchanges = new Exchanges();
  readonly kept = new Kept();
  readonly database = signal(0);
  /** The collection that the last command has named. */
  readonly shown = signal<(Contents & { key: string }) | undefined>(undefined);
  /** Commands wait for this, so that a restored key cannot overwrite what they did. */
  ready: Promise<unknown> = Promise.resolve();
  readonly #source: Source;
  readonly #mirror: Mirror;
  #runningNode = 1;

  constructor(source: Source, onError: (message: string) => void) {
    this.#source = source;
    this.#mirror = new Mirror(source, this.kept);
    source.listen((frame) => {
      this.#runningNode = frame.nodes().find(({ state }) => state === 'running')?.number ?? 1;
      this.#mirror.expire(frame.nowMs).catch((error: Error) => { onError(`Cannot remove an expired key from this browser: ${error.message}`); });
    });
  }

  /** Sends a command and shows it in the terminal. */
  async ask(words: readonly Word[], node: number): Promise<Reply> {
    const show = this.exchanges.begin(words);
    try {
      const reply = replyOf(await this.send(words, node, this.database.peek()));
      const [verb = '', key] = words;
      const command = commandOf(readable(verb));
      if (command?.name === 'SELECT') this.database.value = Number(key);
      show(textOf(reply));
      if (key !== undefined && command?.isCollection) await this.#showCollection(key, node);
      else this.shown.value = undefined;
      return reply;
    } catch (error) {
      show((error as Error).message, true);
      throw error;
    }
  }

  /** Sends a command. Resolves once the strings that it changed are saved. */
  async send(words: readonly Word[], node: number, database = 0): Promise<Asked> {
    await this.ready;
    const asked = await this.#source.ask(words, { node, database });
    const [verb = '', ...args] = words;
    const command = commandOf(readable(verb));
    if (asked.id === 0 || !command?.isWrite || (database !== 0 && !CROSS_DATABASE.includes(command.name))) return asked;
    const keys = writtenKeys(command.name, args);
    if (asked.error === undefined) {
      await this.#mirror.save(keys, node).catch((cause: Error) => {
        throw new Error(`The write succeeded, but could not be saved in this browser: ${cause.message}`, { cause });
      });
    } else if (asked.error.startsWith('UNKNOWN')) {
      // The write may have taken effect. Its own error is the one to show.
      this.#mirror.save(keys, this.#runningNode).catch(() => {});
    }
    return asked;
  }

  /** Shows nothing if the key cannot be read: the command itself has succeeded. */
  async #showCollection(key: Word, node: number): Promise<void> {
    const options = { node, database: this.database.peek() };
    const contents = await readContents((command, ...rest) => this.#source.ask([command, key, ...rest], options).then(replyOf)).catch(() => undefined);
    this.shown.value = contents && !['none', 'string'].includes(contents.type) ? { ...contents, key: readable(key) } : undefined;
  }

  /** Forgets what was true of the previous cluster only. */
  reset(): void {
    this.database.value = 0;
    this.shown.value = undefined;
    this.#mirror.reset();
  }

  /** Writes the saved keys into the cluster, and returns their number. */
  restore(): Promise<number> {
    return this.#mirror.restore(this.#runningNode);
  }
}
