// What has happened in the cluster, in sentences: what differs from one survey to the next.
import { signal } from '@preact/signals';
import { list, quorumText } from '../parts/units.js';
import type { Survey } from '../source/cluster/survey.js';
import type { Tone } from '../state/log.js';

export interface Item {
  id: number;
  at: Date;
  text: string;
  tone: Tone;
}

const ITEMS_MAX = 60;

export class News {
  readonly items = signal<readonly Item[]>([]);
  #before: Survey | undefined;
  /** Who mastered each arc last, if somebody did. */
  #masters: number[] = [];
  #lastId = 0;
  /** The newest item, if it tells who has taken ranges over: more of that belongs into it. */
  #taken: { id: number; by: Set<number>; count: number } | undefined;

  take(survey: Survey): void {
    const before = this.#before;
    this.#before = survey;
    const masters = survey.masters.map((master, arc) => master || (this.#masters[arc] ?? 0));
    const mastersBefore = this.#masters;
    this.#masters = masters;
    // What there is at the beginning is no news.
    if (!before) return;
    this.#tellOfNodes(before, survey);
    this.#tellOfTaken(masters.filter((master, arc) => master !== mastersBefore[arc]));
    const { quorum } = survey.status;
    if (quorum && JSON.stringify(before.status.quorum) !== JSON.stringify(quorum)) {
      this.#say(`Replication set to ${quorumText(quorum.n, quorum.w, quorum.r)}.`);
    }
  }

  #tellOfNodes(before: Survey, { nodes }: Survey): void {
    const known = new Map(before.nodes.map((node) => [node.number, node]));
    for (const { number, isDown, heard } of nodes) {
      const then = known.get(number);
      known.delete(number);
      const [trouble, troubleThen] = [heard?.status.trouble?.what, then?.heard?.status.trouble?.what];
      if (!then) this.#say(`Node ${number} joined the cluster.`);
      else if (isDown && !then.isDown) this.#say(`Node ${number} is down.`, 'bad');
      else if (!isDown && then.isDown) this.#say(`Node ${number} is up.`, 'good');
      if (trouble !== undefined && troubleThen === undefined) this.#say(`Node ${number} is rejecting writes: ${trouble}.`, 'bad');
      if (heard && trouble === undefined && troubleThen !== undefined) this.#say(`Node ${number} is accepting writes again.`, 'good');
    }
    for (const number of known.keys()) this.#say(`Node ${number} left the cluster.`);
  }

  #tellOfTaken(masters: readonly number[]): void {
    if (masters.length === 0) return;
    const newest = this.items.peek().at(-1)?.id;
    if (this.#taken && this.#taken.id === newest) this.items.value = this.items.peek().slice(0, -1);
    else this.#taken = { id: 0, by: new Set(), count: 0 };
    for (const master of masters) this.#taken.by.add(master);
    this.#taken.count += masters.length;
    const { by, count } = this.#taken;
    const names = list([...by].sort((one, other) => one - other));
    this.#say(`Node${by.size > 1 ? 's' : ''} ${names} took over ${count} range${count > 1 ? 's' : ''}.`, 'good');
    this.#taken.id = this.#lastId;
  }

  #say(text: string, tone: Tone = 'plain'): void {
    this.#lastId += 1;
    this.items.value = [...this.items.peek().slice(1 - ITEMS_MAX), { id: this.#lastId, at: new Date(), text, tone }];
  }
}
