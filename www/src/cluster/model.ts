// What the console shows: signals over surveys of the cluster, and what a visitor has chosen.
import { batch, computed, signal, type ReadonlySignal } from '@preact/signals';
import type { Pictured } from '../picture/ring.js';
import type { Credentials } from '../source/cluster/link.js';
import { pictureOf } from '../source/cluster/picture.js';
import { heatBetween, type Seen, type Survey } from '../source/cluster/survey.js';
import { Watch } from '../source/cluster/watch.js';
import type { Frame, NodeNow } from '../source/frame.js';
import type { Setting, Source } from '../source/source.js';
import { History } from './history.js';
import { Browser } from './keys/model.js';
import { Line } from './line.js';
import { News } from './news.js';

export type View = 'nodes' | 'load' | 'trace' | 'slow' | 'keys' | 'ask' | 'explain';

/** For so long nodes make room in the picture for one that comes, or close up behind one that goes. */
const ROOM_MS = 1000;

type Hear = Parameters<Source['listen']>[0];

export class Console implements Pictured {
  readonly view = signal<View>('nodes');
  readonly chosen = signal<number | undefined>(undefined);
  readonly marked = signal<number | undefined>(undefined);
  readonly isOpen = signal(false);
  readonly setting = signal<Setting | undefined>(undefined);
  readonly survey = signal<Survey | undefined>(undefined);
  /** Requests a second of each arc. */
  readonly heat = signal<readonly number[]>([]);
  /** What keeps the cluster from being looked at. */
  readonly trouble = signal<string | undefined>(undefined);
  readonly news = new News();
  readonly history = new History();
  /** Who the visitor says they are; nobody, as long as no node asks. */
  #who: Credentials | undefined;
  readonly who = (): Credentials | undefined => this.#who;
  readonly line = new Line(this.who);
  readonly browser: Browser = new Browser(this);
  readonly watch = new Watch(this.who, (survey) => { this.#take(survey); }, (why) => { this.trouble.value = why; });
  readonly alive: ReadonlySignal<NodeNow[]> = computed(() => (this.survey.value ? pictureOf(this.survey.value).nodes() : []));
  /** Nothing can be done to real machines from here but what commands do. */
  readonly source: Pictured['source'] = {
    can: { pace: false, break: false, judge: false },
    messageKinds: [],
    listen: (hear) => {
      this.#listeners.add(hear);
      if (this.#frame) hear(this.#frame, []);
      return () => { this.#listeners.delete(hear); };
    },
  };
  readonly #listeners = new Set<Hear>();
  #frame: Frame | undefined;

  act = (): Promise<boolean> => Promise.resolve(false);

  signIn(who: Credentials): void {
    this.#who = who;
    this.watch.greet();
    this.browser.open(this.browser.keyspace.peek().database);
  }

  /** The node that is chosen. */
  node(): Seen | undefined {
    return this.survey.value?.nodes.find(({ number }) => number === this.chosen.value);
  }

  /** The node that receives the user's commands. */
  target(): Seen | undefined {
    const survey = this.survey.value;
    return this.node() ?? survey?.nodes.find(({ member }) => member.id === survey.status.me);
  }

  nodesDownFirst(): Seen[] {
    return this.survey.value?.nodes.toSorted((one, other) => Number(other.isDown) - Number(one.isDown)) ?? [];
  }

  /** The way to the node that is chosen, or else to the one that the page came from. */
  path(): string {
    return this.pathTo(this.node()?.member.id);
  }

  pathTo(id: string | undefined): string {
    return id === undefined || id === this.survey.value?.status.me ? 'resp' : `resp/${id}`;
  }

  #take(survey: Survey): void {
    const before = this.survey.peek();
    batch(() => {
      this.survey.value = survey;
      this.trouble.value = undefined;
      this.isOpen.value = true;
      if (before) this.heat.value = heatBetween(before, survey);
      if (!survey.nodes.some(({ number }) => number === this.chosen.peek())) this.chosen.value = undefined;
    });
    this.news.take(survey);
    this.history.take(survey);
    this.#frame = pictureOf(survey);
    this.#show(before && before.nodes.length !== survey.nodes.length ? performance.now() + ROOM_MS : 0);
  }

  /** Nodes go a part of their way with each picture. */
  #show(untilMs: number): void {
    for (const hear of this.#listeners) hear(this.#frame!, []);
    if (performance.now() < untilMs) requestAnimationFrame(() => { this.#show(untilMs); });
  }
}
