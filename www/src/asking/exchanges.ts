// What was asked by hand, and what came of it.
import { signal } from '@preact/signals';
import type { Word } from '../source/source.js';
import { typed } from './words.js';

export interface Exchange {
  id: number;
  prompt?: string;
  asked: string;
  /** Nothing, as long as there is no answer. */
  said: string | undefined;
  isError: boolean;
}

const EXCHANGES_MAX = 100;

export class Exchanges {
  readonly all = signal<readonly Exchange[]>([]);
  #lastId = 0;

  /** Notes what is asked, and gives the function that notes the answer. */
  begin(words: readonly Word[], prompt?: string): (said: string | undefined, isError?: boolean) => void {
    const id = (this.#lastId += 1);
    const asked = words.map(typed).join(' ');
    const show = (said: string | undefined, isError = false): void => {
      const others = this.all.peek().filter((exchange) => exchange.id !== id);
      this.all.value = [...others.slice(1 - EXCHANGES_MAX), { id, prompt, asked, said, isError }].sort((one, other) => one.id - other.id);
    };
    show(undefined);
    return show;
  }
}
