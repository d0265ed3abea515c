// What a visitor asks nodes by hand. It has connections of its own, so that SELECT or MULTI does not affect the other views.
import { signal } from '@preact/signals';
import { Exchanges } from '../asking/exchanges.js';
import type { Offer } from '../asking/help.js';
import { readable } from '../asking/words.js';
import { Client } from '../source/cluster/client.js';
import { offersIn } from '../source/cluster/docs.js';
import type { Credentials, Link } from '../source/cluster/link.js';
import type { Reply, Word } from '../source/source.js';
import { formatReply } from './reply.js';

/** These are answered for ever, or not at all. */
const ENDLESS = /^(monitor|[ps]?(un)?subscribe|client reply)\b/i;
const UNSUPPORTED = 'the console does not support MONITOR, subscriptions or CLIENT REPLY; use redis-cli, or the Trace view for MONITOR';

export class Line {
  readonly exchanges = new Exchanges();
  readonly offers = signal<readonly Offer[]>([]);
  readonly #client: Client;

  constructor(credentials: () => Credentials | undefined) {
    this.#client = new Client(credentials);
  }

  /** Asks the node that a path leads to, and shows what comes of it. */
  async ask(words: readonly Word[], path: string): Promise<Reply> {
    const show = this.exchanges.begin(words, this.prompt());
    try {
      if (ENDLESS.test(words.slice(0, 2).map(readable).join(' '))) throw new Error(UNSUPPORTED);
      const reply = await this.#client.ask(words, path);
      show(formatReply(reply));
      return reply;
    } catch (error) {
      show((error as Error).message.replace(/^UNBLOCKED .*CLIENT UNBLOCK$/, 'cancelled'), true);
      throw error;
    }
  }

  cancel(): void {
    this.#client.cancel();
  }

  /** Such as `db0>`, or `db3(TX)>` after MULTI. */
  prompt(): string {
    const database = this.#client.settings.value.find(({ name }) => name === 'SELECT')?.words[1] ?? '0';
    return `db${readable(database)}${this.#client.transaction.value?.queued ? '(TX)' : ''}>`;
  }

  /** The state in which the next command runs, where that is not the initial one. */
  state(): string[] {
    const shown = this.#client.settings.value.flatMap(({ name, words }) => {
      const given = words.slice(1).map(readable);
      if (name === 'SELECT') return `database ${given[0]}`;
      if (name === 'AUTH') return `user ${given.length > 1 ? given[0] : 'default'}`;
      return name === 'CONSISTENCY' ? `consistency ${given.join(' ').toUpperCase()}` : [];
    });
    const transaction = this.#client.transaction.value;
    if (transaction) shown.push(`${transaction.queued ? 'MULTI' : 'WATCH'} in progress: commands go to the node where it started`);
    return shown;
  }

  /** Learns which commands there are. */
  async learn(link: Link): Promise<void> {
    if (this.offers.peek().length > 0) return;
    this.offers.value = offersIn(await link.ask('COMMAND', 'DOCS'));
  }
}
