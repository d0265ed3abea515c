// What a visitor asks by hand. Their strings are kept in their browser as well, and are written into each new ring.
import { signal } from '@preact/signals';
import { Kept } from '../kept/kept.js';
import { readContents, type Contents } from '../source/contents.js';
import type { Reply, Source, Word } from '../source/source.js';
import { commandOf } from './commands.js';
import { Exchanges } from './exchanges.js';
import { readable, textOf } from './words.js';

export class Session {
  readonly exchanges = new Exchanges();
  readonly kept = new Kept();
  /** The collection that the last command has named. */
  readonly shown = signal<(Contents & { key: string }) | undefined>(undefined);
  readonly #source: Source;
  /** Only the keys of database 0 are kept. */
  #database = 0;

  constructor(source: Source) {
    this.#source = source;
  }

  /** Asks a node. When an answer to a write is shown, the key is kept. */
  async ask(words: readonly Word[], node: number): Promise<Reply> {
    const show = this.exchanges.begin(words);
    try {
      const reply = await this.#reply(words, node);
      const [verb = '', key] = words;
      const command = commandOf(readable(verb));
      if (command?.name === 'SELECT') this.#database = Number(key);
      if (key !== undefined && command?.isWrite && this.#database === 0) await this.#keep(key, node);
      show(textOf(reply));
      if (key !== undefined && command?.isCollection) await this.#showCollection(key, node);
      else this.shown.value = undefined;
      return reply;
    } catch (error) {
      show((error as Error).message, true);
      throw error;
    }
  }

  async #reply(words: readonly Word[], node: number): Promise<Reply> {
    const { reply, error } = await this.#source.ask(words, { node });
    if (error !== undefined) throw new Error(error);
    return reply ?? null;
  }

  /** Shows nothing if the key cannot be read: the command itself has succeeded. */
  async #showCollection(key: Word, node: number): Promise<void> {
    const contents = await readContents((command, ...rest) => this.#reply([command, key, ...rest], node)).catch(() => undefined);
    this.shown.value = contents && !['none', 'string'].includes(contents.type) ? { ...contents, key: readable(key) } : undefined;
  }

  /** Keeps a key as the ring has it now, if it is a string. */
  async #keep(key: Word, node: number): Promise<void> {
    const { reply, error } = await this.#source.ask(['GET', key], { node });
    if (error !== undefined) return;
    try {
      await this.kept.put(key, reply instanceof Uint8Array ? reply : undefined);
    } catch (cause) {
      throw new Error(`The write succeeded, but could not be saved in this browser: ${(cause as Error).message}`, { cause });
    }
  }

  /** Forgets what was true of the last ring only. */
  reset(): void {
    this.#database = 0;
    this.shown.value = undefined;
  }

  /** Writes the visitor's own keys into the ring. */
  async restore(): Promise<number> {
    if (!this.kept.isUsed) return 0;
    await this.kept.load();
    const entries = this.kept.entries.peek();
    await Promise.all(entries.map(([key, value]) => this.#source.ask(['SET', key, value])));
    return entries.length;
  }
}
