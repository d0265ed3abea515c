// What views show: signals over a source, each changed only when what it says has changed, and what a visitor has chosen.
import { batch, computed, effect, signal, type ReadonlySignal, type Signal } from '@preact/signals';
import type { Frame, NodeNow } from '../source/frame.js';
import type { Pace, Replay, Setting, Source, Verdict } from '../source/source.js';
import { Log } from './log.js';
import { Pulse } from './pulse.js';
import { Session } from './session.js';

export type View = 'watch' | 'follow' | 'inside' | 'break' | 'ask' | 'get';

export interface Counts {
  acknowledged: number;
  answered: number;
  refused: number;
  unknown: number;
  lost: number;
  stale: number;
}

/** Views that are text need no more than this. */
const TEXT_MS = 100;
const JUDGE_MS = 1000;

const nothing: Counts = { acknowledged: 0, answered: 0, refused: 0, unknown: 0, lost: 0, stale: 0 };

/** Changes a signal only if it comes to something else. */
const put = <T>(into: Signal<T>, value: T): void => {
  if (JSON.stringify(into.peek()) !== JSON.stringify(value)) into.value = value;
};

export class Model {
  readonly source: Source;
  readonly view = signal<View>('watch');
  /** The node that keys and buttons are about. */
  readonly chosen = signal<number | undefined>(undefined);
  /** The range that a view speaks of. */
  readonly marked = signal<number | undefined>(undefined);
  readonly isOpen = signal(false);
  /** A cluster could not be started, or has stopped. */
  readonly hasFailed = signal(false);
  readonly nodes = signal<NodeNow[]>([]);
  readonly counts = signal<Counts>(nothing);
  readonly quorum = signal<[number, number, number]>([3, 2, 2]);
  readonly nowMs = signal(0);
  readonly leaderless = signal(0);
  readonly pace = signal<Pace>({ isPaused: false, wished: 1, reached: 1 });
  readonly replay = signal<Replay | undefined>(undefined);
  readonly setting = signal<Setting | undefined>(undefined);
  readonly verdict = signal<Verdict | undefined>(undefined);
  /** What went wrong with the last thing that was wished. */
  readonly notice = signal<string | undefined>(undefined);
  /** The script of the scenario that plays. */
  readonly scenario = signal<string | undefined>(undefined);
  readonly isHelpOpen = signal(false);
  readonly isShareOpen = signal(false);
  readonly log = new Log();
  readonly pulse = new Pulse();
  readonly session: Session;
  readonly alive: ReadonlySignal<NodeNow[]> = computed(() => this.nodes.value.filter(({ state }) => state !== 'gone'));
  /** The newest picture. */
  frame: Frame | undefined;
  #textAt = 0;
  #judgeAt = 0;
  #isJudging = false;

  constructor(source: Source) {
    this.source = source;
    this.session = new Session(source, (message) => { this.notice.value = message; });
    source.listen((frame, rows) => {
      this.frame = frame;
      const isNews = this.log.take(rows, frame);
      this.pulse.take(rows, frame.nowMs);
      const now = performance.now();
      // Keys and buttons do what fits the state that is known here: it must not be older than the news.
      if (isNews || now - this.#textAt >= TEXT_MS || source.paceNow.isPaused) {
        this.#textAt = now;
        this.#read(frame);
      }
      // While time is paused, no later frame would bring the verdict up to date.
      if (source.paceNow.isPaused || (now - this.#judgeAt >= JUDGE_MS && !this.#isJudging)) void this.#judge();
    });
    effect(() => {
      if (this.chosen.value !== undefined && !this.alive.value.some(({ number }) => number === this.chosen.value)) {
        this.chosen.value = undefined;
      }
    });
  }

  #read(frame: Frame): void {
    const { lost, stale } = this.counts.peek();
    const { acknowledged, answered, refused, unknown } = frame;
    batch(() => {
      this.isOpen.value = true;
      put(this.nodes, frame.nodes());
      put(this.counts, { acknowledged, answered, refused, unknown, lost, stale });
      put(this.quorum, frame.quorum);
      put(this.pace, this.source.paceNow);
      put(this.replay, this.source.replayNow);
      this.nowMs.value = frame.nowMs;
      this.leaderless.value = frame.leaderless;
    });
  }

  async #judge(): Promise<void> {
    this.#isJudging = true;
    try {
      const [verdict, setting] = await Promise.all([this.source.check(), this.source.setting()]);
      batch(() => {
        this.verdict.value = verdict;
        put(this.setting, setting);
        put(this.counts, { ...this.counts.peek(), lost: verdict.lost, stale: verdict.stale });
      });
    } finally {
      this.#judgeAt = performance.now();
      this.#isJudging = false;
    }
  }

  /** Does something to the ring; what cannot be done is said. */
  async act(action: string): Promise<boolean> {
    try {
      this.notice.value = undefined;
      await this.source.act(action);
      const atMs = this.nowMs.peek();
      await this.#judge();
      this.log.did(action, atMs);
      return true;
    } catch (error) {
      this.notice.value = (error as Error).message.replace(/^.*?: /, '');
      return false;
    }
  }

  /** Begins anew, by whatever `opening` does. */
  async begin(opening: () => Promise<void>): Promise<void> {
    try {
      await opening();
      batch(() => {
        this.notice.value = undefined;
        this.verdict.value = undefined;
        this.counts.value = nothing;
        this.chosen.value = undefined;
      });
      this.log.clear();
      this.pulse.clear();
      this.session.reset();
    } catch (error) {
      this.fail((error as Error).message);
    }
  }

  fail(message: string): void {
    this.hasFailed.value = true;
    this.notice.value = message;
  }

  pause(isPaused: boolean): void {
    this.source.pause(isPaused);
    this.pace.value = this.source.paceNow;
  }

  speed(speed: number): void {
    this.source.pace(speed);
    this.pace.value = this.source.paceNow;
  }
}
