// Where the application's facts come from. Views know this interface and nothing behind it: a ring in this page is one source
// (page-ring.ts), a cluster of real machines can be another.
import type { NodeView, Packet, Reply, RingOptions, Setting, Verdict } from 'trilith/ring';
import type { Frame } from './frame.js';
import type { TraceRow } from './trace.js';

export type { CopyView, NodeView, Packet, Reply, RingOptions, RunningView, Setting, TableView, Verdict } from 'trilith/ring';

/** An argument of a command. A string stands for its UTF-8. */
export type Word = string | Uint8Array;

/** What can be done to a source, besides looking and asking. */
export interface Abilities {
  /** Its time can be stopped, stepped and sped up. */
  pace: boolean;
  /** Its nodes and its network can be broken on purpose. */
  break: boolean;
  /** What its clients saw is recorded and judged. */
  judge: boolean;
}

export interface Asked {
  /** The request's number in the trace; 0 if it was never sent. */
  id: number;
  askedMs: number;
  answeredMs: number;
  reply?: Reply;
  /** What went wrong, in the node's words. */
  error?: string;
}

export interface AskOptions {
  node?: number;
  /** 0 by default, whatever SELECT was sent before. */
  database?: number;
  w?: number;
  r?: number;
  weak?: boolean;
}

/** How fast its time passes. */
export interface Pace {
  isPaused: boolean;
  /** Milliseconds of its time for each on the wall, as wished. */
  wished: number;
  /** The same, as it is reached: a slow machine falls short. */
  reached: number;
}

/** The progress of the job queue scenario. */
export interface JobCounts {
  total: number;
  /** Jobs whose push was acknowledged. */
  queued: number;
  completed: number;
  /** Queued jobs that the last audit did not find in the cluster. */
  lost: number;
  /** Extra runs of a job: retrying a push whose outcome is unknown can queue it twice. */
  repeated: number;
  retries: number;
  isFinished: boolean;
}

/** A script that is being done again. */
export interface Replay {
  endMs: number;
  isDone: boolean;
  jobs: JobCounts | undefined;
}

export interface Source {
  readonly can: Abilities;
  /** The names of message kinds, by the codes that frames and rows have. */
  readonly messageKinds: readonly string[];
  /** Calls `hear` with each new picture and what has happened since the last one, until the function it gives is called. */
  listen(hear: (frame: Frame, rows: readonly TraceRow[]) => void): () => void;

  /** A client asks a node. What goes wrong is in the answer. */
  ask(words: readonly Word[], options?: AskOptions): Promise<Asked>;
  inspect(node: number): Promise<NodeView>;
  packet(id: number): Promise<Packet | undefined>;
  setting(): Promise<Setting>;

  /** Does what a script's words say: `kill 2`. Rejects with the reason if that cannot be done. */
  act(action: string): Promise<void>;
  /** What an action may cost beyond the promise; to be said before it is done. */
  price(action: string): Promise<string | undefined>;
  check(): Promise<Verdict>;

  /** Begins anew. */
  open(options: RingOptions): Promise<void>;
  /** Begins anew, and does again what a script tells, at the pace that is set. */
  replay(script: string): Promise<void>;
  /** What does everything again, and the hash by which equal runs are known. */
  record(): Promise<{ script: string; traceHash: string }>;

  pace(speed: number): void;
  pause(isPaused: boolean): void;
  /** To the next thing that happens. */
  step(): Promise<void>;
  readonly paceNow: Pace;
  readonly replayNow: Replay | undefined;
}
