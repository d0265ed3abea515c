// What a visitor asks nodes by hand. It has connections of its own: what is said on one, such as MULTI, holds for it alone.
import { signal } from '@preact/signals';
import { Exchanges } from '../asking/exchanges.js';
import type { Offer } from '../asking/terminal.js';
import { textOf } from '../asking/words.js';
import { offersIn } from '../source/cluster/docs.js';
import { Link, type Credentials } from '../source/cluster/link.js';
import type { Reply } from '../source/source.js';

/** These are answered for ever, or not at all. */
const ENDLESS = /^(monitor|[ps]?subscribe|client reply)\b/i;
const COMMON = ['SET', 'GET', 'DEL', 'SCANRANGE', 'EXPLAIN', 'INFO', 'RING STATUS'];

export class Line {
  readonly exchanges = new Exchanges();
  readonly offers = signal<readonly Offer[]>([]);
  readonly #links = new Map<string, Link>();
  readonly #credentials: () => Credentials | undefined;

  constructor(credentials: () => Credentials | undefined) {
    this.#credentials = credentials;
  }

  /** Asks the node that a path leads to, and shows what comes of it. */
  async ask(words: readonly string[], path: string): Promise<Reply> {
    const show = this.exchanges.begin(words);
    try {
      if (ENDLESS.test(words.join(' '))) throw new Error('this goes on for ever: the view Trace and redis-cli can show it');
      const reply = await this.#link(path).ask(...words);
      show(textOf(reply));
      return reply;
    } catch (error) {
      show((error as Error).message, true);
      throw error;
    }
  }

  /** Learns which commands there are. */
  async learn(path: string): Promise<void> {
    if (this.offers.peek().length > 0) return;
    this.offers.value = offersIn(await this.#link(path).ask('COMMAND', 'DOCS'));
  }

  /** The command that a line is about: of two words, if there is one. */
  commandOf(line: string): Offer | undefined {
    const words = line.trim().toUpperCase().split(/\s+/);
    return this.#named(words.slice(0, 2).join(' ')) ?? this.#named(words[0]!);
  }

  /** What a line may become; before anything is typed, what one begins with. */
  completionsOf(line: string): readonly Offer[] {
    if (line === '') return COMMON.flatMap((name) => this.#named(name) ?? []);
    return this.offers.value.filter(({ name }) => name.startsWith(line.toUpperCase()) && name.length > line.length);
  }

  #named(name: string): Offer | undefined {
    return this.offers.value.find((offer) => offer.name === name);
  }

  #link(path: string): Link {
    let link = this.#links.get(path);
    if (!link) this.#links.set(path, (link = new Link(path, this.#credentials)));
    return link;
  }
}
