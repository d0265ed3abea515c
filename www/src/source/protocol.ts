// What the page and the ring's worker tell each other.
import type { RingOptions } from 'trilith/ring';
import type { Asked, AskOptions, NodeView, Packet, Replay, Setting, Verdict, Word } from './source.js';
import type { TraceRow } from './trace.js';

/** What the page may ask for, each with its answer. */
export interface Calls {
  open(options: RingOptions): void;
  replay(script: string): void;
  ask(words: readonly Word[], options: AskOptions): Asked;
  inspect(node: number): NodeView;
  packet(id: number): Packet | undefined;
  setting(): Setting;
  act(action: string): void;
  price(action: string): string | undefined;
  check(): Verdict;
  record(): { script: string; traceHash: string };
  step(): void;
}

export type Call = { [Name in keyof Calls]: { name: Name; given: Parameters<Calls[Name]> } }[keyof Calls];

export type ToWorker =
  | { call: Call; id: number }
  /** Time passes by so much, and a picture is wanted. */
  | { passMs: number };

export interface Snapshot {
  frame: Float64Array;
  rows: TraceRow[];
  /** How much of `passMs` was reached before the next frame was due. */
  passedMs: number;
  replay: Replay | undefined;
}

export type FromWorker =
  | { id: number; value?: unknown; error?: string }
  | { snapshot: Snapshot }
  | { messageKinds: readonly string[] }
  | { failed: string };
