// What a ring is told, and what it tells. Facts are those of web/src/ring/mod.rs.
import type { WasmSource } from '../engine/module.js';
import type { RingStorage } from './kept.js';

/** Configuration of a simulated cluster. */
export interface RingOptions {
  /** Initial number of nodes, from 1 to 16. Defaults to 5. */
  nodes?: number;
  /** Replication factor, at most `nodes`. Defaults to 3. */
  n?: number;
  /** Write quorum: replicas that must store a write before it is acknowledged. Defaults to 2. */
  w?: number;
  /** Read quorum: replicas that a read consults. Defaults to 2. */
  r?: number;
  /** Random seed. The same seed and actions give the same run. Defaults to 1. */
  seed?: number;
  /** When nodes fsync their WAL. Defaults to `'always'`. */
  sync?: 'always' | 'everysec' | 'no';
  /** Memory budget per node in bytes, from 1 MiB to 256 MiB. Defaults to 4 MiB. */
  memoryBytes?: number;
  /** The size in bytes at which a memtable is flushed. Defaults to 64 KiB. */
  memtableBytes?: number;
  /** Whether nodes write an AOF and RDB snapshots. Defaults to `false`. */
  archive?: boolean;
}

/** Options that control how a simulation is run. */
export interface RingSetup {
  /**
   * How virtual time advances. Defaults to `'virtual'`.
   *
   * - `'virtual'`: on calls such as `advance()`, and as fast as possible while a reply is pending.
   * - `'told'`: only on calls such as `advance()`.
   * - `'wall'`: continuously, following the wall clock.
   */
  time?: 'virtual' | 'told' | 'wall' | undefined;
  /** Virtual milliseconds per real millisecond with `time: 'wall'`. Defaults to 1. */
  speed?: number | undefined;
  /** Where to load the ring's WebAssembly module from. Defaults to the file shipped with this package. */
  wasm?: WasmSource | undefined;
  /** Called after time has advanced automatically, for example to draw a frame. */
  onAdvance?: (() => void) | undefined;
}

/** Options for persisting a ring across page loads. */
export interface RingKeeping {
  /**
   * Where to save the ring's script. Defaults to `'memory'`, which saves nothing. If a saved script exists, `openRing`
   * replays it, with its original `RingOptions`. Replaying costs as much computation as the original run.
   */
  storage?: 'memory' | 'indexeddb' | RingStorage | undefined;
  /** The name under which the script is saved in IndexedDB. Defaults to `'ring'`. */
  name?: string | undefined;
}

/** Options for a single request. */
export interface AskOptions {
  /** The node that the client connects to. Defaults to 1. */
  node?: number | undefined;
  /** Raises the write quorum for this request. */
  w?: number | undefined;
  /** Raises the read quorum for this request. */
  r?: number | undefined;
  /** Skips the read quorum. The reply may be stale. */
  weak?: boolean | undefined;
}

/** A generated workload, for `Ring.load()`. */
export interface Load {
  /** Requests per second, at most 10,000. 0 stops the workload. */
  perS: number;
  /** Number of distinct keys, named `user:000`, `user:001` and so on. Defaults to 200. */
  keys?: number;
  /**
   * Key distribution. `'hot'` sends half of all requests to one key; `'sequence'` uses each key once and then stops.
   * Defaults to `'uniform'`.
   */
  pattern?: 'uniform' | 'hot' | 'sequence';
  /** Percentage of requests that are reads. Defaults to 0. */
  reads?: number;
  /** Value size in bytes, at most 64 KiB. Defaults to 16. */
  valueBytes?: number;
}

/**
 * A RESP3 reply. Simple strings are strings, bulk strings are `Uint8Array`s, doubles and integers are numbers (bigints
 * beyond 2^53 - 1), and maps are arrays of pairs.
 */
export type Reply = string | Uint8Array | number | bigint | null | Reply[];

/** A pending request. */
export interface Request {
  /** Identifies the request in the trace and in frames. */
  id: number;
  /** The reply. Rejects with a `RingError` on an error reply. */
  answer: Promise<Reply>;
}

/**
 * An event in the trace. The meaning of `other`, `id`, `detail` and `more` depends on `kind`; see
 * `web/src/ring/mod.rs` in the repository.
 */
export interface RingEvent {
  /** Virtual time in milliseconds. */
  atMs: number;
  /** The event type, such as `"sent"` or `"committed"`. */
  kind: string;
  /** The node on which the event occurred. */
  node: number;
  /** The other node involved, or 0. */
  other: number;
  /** The range: 0 to 255, 256 for the meta range, or -1 for none. */
  range: number;
  term: number;
  index: number;
  id: number;
  detail: number;
  more: number;
}

/** A packet on the simulated cluster bus. */
export interface Packet {
  id: number;
  /** The sending node. */
  from: number;
  /** The receiving node, or 0 if it has left the cluster. */
  to: number;
  /** Virtual time of sending, in milliseconds. */
  sentMs: number;
  /** Total number of messages, including those omitted from `messages`. */
  count: number;
  /** The first messages other than heartbeats, decoded. */
  messages: { kind: string; range: number; term: number; fields: [name: string, text: string][] }[];
}

/** A lost write or a stale read. */
export interface Finding {
  key: string;
  range: number;
  /** The node that replied. */
  node: number;
  /** Virtual time of the request, in milliseconds. */
  askedMs: number;
  /** Virtual time of the reply, in milliseconds. */
  answeredMs: number;
  /** The value that was written or read. */
  value: string;
  /** For a lost write, the value found instead. For a stale read, the expected value. */
  instead: string;
  /** A one-sentence description. */
  text: string;
}

/** The result of a consistency check of the run so far. */
export interface Verdict {
  /** Virtual time of the check, in milliseconds. */
  atMs: number;
  /** Whether N, W and R ruled out lost writes and stale reads throughout the run. */
  promises: boolean;
  /** The warning from `Ring.price()` for the first action that went beyond those guarantees, or `null`. */
  paid: string | null;
  /** Whether the check passed: no lost writes, no stale reads, and a linearizable history. */
  green: boolean;
  /** Whether the history is linearizable, or `null` if the search took too long. */
  linearizable: boolean | null;
  /** Total client requests. */
  operations: number;
  /** Acknowledged writes. */
  acknowledged: number;
  /** Successful reads. */
  answered: number;
  /** Rejected requests, which had no effect. */
  refused: number;
  /** Writes whose outcome is unknown to the client. */
  unknown: number;
  /** Requests still waiting for a reply. */
  open: number;
  /** Acknowledged writes that were lost. */
  lost: number;
  /** Reads that returned stale data. */
  stale: number;
  /** Details of the first lost writes. */
  lostWrites: Finding[];
  /** Details of the first stale reads. */
  staleReads: Finding[];
  /** Descriptions of other violations. */
  violations: string[];
  /** Slots excluded from the check because they were written by commands that it does not model. */
  leftOut: number;
}

/** The current configuration and injected faults, returned by `Ring.setting()`. */
export interface Setting {
  /** The most recently set replication factor, write quorum and read quorum. */
  quorum: [n: number, w: number, r: number];
  /** The generated workload. */
  load: [perS: number, keys: number, pattern: string, reads: number, valueBytes: number];
  /** The groups of the network partition. Empty if there is none. */
  partition: number[][];
  /** Added packet delay by node. Node 0 means all nodes. */
  delays: [node: number, ms: number][];
  /** Packet loss by node, per thousand packets. Node 0 means all nodes. */
  drops: [node: number, permille: number][];
  /** Number of pending cluster configuration changes. */
  wishes: number;
  /** Whether all nodes are running and every range is at its intended placement. */
  isWhole: boolean;
}
