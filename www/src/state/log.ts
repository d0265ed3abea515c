// What has happened, in sentences: for whoever reads beside the picture, or instead of it.
import { signal } from '@preact/signals';
import { counted, list, nodeList } from '../parts/units.js';
import type { Frame } from '../source/frame.js';
import type { TraceRow } from '../source/trace.js';

export type Tone = 'plain' | 'good' | 'bad';

export interface Line {
  id: number;
  atMs: number;
  text: string;
  tone: Tone;
}

const LINES_MAX = 60;
/** Without a new master for so long, nothing more is expected. */
const CALM_MS = 250;
/** What may be left when most ranges have been taken over, as a share of those that were. */
const MOST = 0.3;

const SAID: Partial<Record<string, [text: (node: number) => string, tone: Tone]>> = {
  killed: [(node) => `Node ${node} was killed.`, 'bad'],
  started: [(node) => `Node ${node} is up.`, 'good'],
  paused: [(node) => `Node ${node} is paused. Messages to it are queued.`, 'bad'],
  resumed: [(node) => `Node ${node} resumed.`, 'good'],
  wiped: [(node) => `Node ${node} lost its disk. An empty node replaces it.`, 'bad'],
  gone: [(node) => `Node ${node} was drained and left the cluster.`, 'plain'],
};

/** What is done to the network leaves no row of its own in the trace. */
const DONE: [verb: RegExp, text: (...parts: string[]) => string][] = [
  [/^partition ([\d,]+)/, (side) => `Network partition: ${nodeList(side.split(',').map(Number))} cannot reach the other nodes.`],
  [/^heal/, () => 'Network partition healed.'],
  [/^quorum (\d) (\d) (\d)/, (n, w, r) => `Replication set to N=${n}, W=${w}, R=${r}.`],
  [/^add/, () => 'A new node is joining.'],
  [/^drain (\d+)/, (node) => `Node ${node} is draining: its replicas move to other nodes.`],
];

export class Log {
  readonly lines = signal<readonly Line[]>([]);
  #lastId = 0;
  /** Masters that were elected since it was calm: when the first was, and the last. */
  #taken: { sinceMs: number; lastMs: number; count: number; by: Set<number>; isTold: boolean } | undefined;
  #lastDeathMs: number | undefined;

  say(atMs: number, text: string, tone: Tone = 'plain'): void {
    this.#lastId += 1;
    this.lines.value = [...this.lines.peek().slice(1 - LINES_MAX), { id: this.#lastId, atMs, text, tone }];
  }

  clear(): void {
    this.lines.value = [];
    this.#taken = undefined;
    this.#lastDeathMs = undefined;
  }

  did(action: string, atMs: number): void {
    for (const [verb, text] of DONE) {
      const match = verb.exec(action);
      if (match) this.say(atMs, text(...match.slice(1)));
    }
  }

  /** Tells whether something has become of a node. */
  take(rows: readonly TraceRow[], frame: Frame): boolean {
    let isNews = false;
    for (const { kind, node, atMs } of rows) {
      const said = SAID[kind];
      if (said) {
        this.say(atMs, said[0](node), said[1]);
        isNews = true;
      }
      if (kind === 'killed' || kind === 'paused') this.#lastDeathMs = atMs;
      // A ring that has just been opened elects all of its masters: that is no news.
      if (kind === 'elected' && this.#lastDeathMs !== undefined) {
        this.#taken ??= { sinceMs: this.#lastDeathMs, lastMs: atMs, count: 0, by: new Set(), isTold: false };
        this.#taken.count += 1;
        this.#taken.lastMs = atMs;
        this.#taken.by.add(node);
      }
    }
    this.#tellOfTaken(frame);
    return isNews;
  }

  /** Most masters are replaced at once, the last ones later: that is two pieces of news. */
  #tellOfTaken({ leaderless, nowMs }: Frame): void {
    const taken = this.#taken;
    if (!taken || leaderless > MOST * taken.count) return;
    const seconds = ((taken.lastMs - taken.sinceMs) / 1000).toFixed(1);
    if (!taken.isTold) {
      taken.isTold = true;
      this.say(taken.lastMs, `Node${taken.by.size > 1 ? 's' : ''} ${list([...taken.by].sort((one, other) => one - other))} took over ${counted(taken.count, 'range')} within ${seconds} s.`, 'good');
    }
    if (leaderless > 0 || nowMs - taken.lastMs < CALM_MS) return;
    this.#taken = undefined;
    this.say(taken.lastMs, 'Every range has a leader again.', 'good');
  }
}
