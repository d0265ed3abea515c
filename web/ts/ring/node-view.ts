// A node, taken apart.

/** A memtable. */
export interface MemtableView {
  id: number;
  bytes: number;
  /** Number of key versions. */
  entries: number;
}

/** An SSTable. */
export interface TableView {
  id: number;
  bytes: number;
  /** Number of key versions, including tombstones. */
  entries: number;
  /** Number of tombstones. */
  deletes: number;
  /** The first key and its range. */
  smallest: [range: number, key: string];
  /** The last key and its range. */
  largest: [range: number, key: string];
  /** Size of the Bloom filter. */
  filterBytes: number;
  indexBytes: number;
  dataBlocks: number;
  /** The operation that wrote the SSTable, such as `"flush"`. */
  creator: string;
}

/** One replica of a range. */
export interface CopyView {
  /** The range number. 4294967295 is the meta range, which stores the cluster map. */
  range: number;
  /**
   * `"master"` (the leader), `"voter"`, `"learner"`, `"candidate"` or `"void"` (its state
   * diverged from the leader's log, so it serves no reads).
   */
  role: string;
  /** The leader's node number as known to this replica, or 0 if it knows of none. */
  master: number;
  /** The current election term. */
  term: number;
  /** Index of the last log entry. */
  last: number;
  /** Index of the last entry known to be committed. */
  commit: number;
  /** Index of the last applied entry. */
  applied: number;
  /** Node numbers of the voters, preferred leader first. 0 is a node that has left. */
  voters: number[];
  /** Node numbers of the non-voting replicas. */
  learners: number[];
  /** The replication factor, write quorum and read quorum in effect for the range. */
  quorum: [n: number, w: number, r: number];
  /** Writes that this node has accepted for the range since it started. */
  writes: number;
  /** Reads that this node has accepted for the range since it started. */
  reads: number;
}

/** The internal state of a running node. */
export interface RunningView {
  /** Version of the node's cluster map. */
  mapVersion: number;
  /** Nodes that this node has not heard from recently. */
  silent: number[];
  /** The replicas on this node. */
  ranges: CopyView[];
  /** Number of keys in those replicas. */
  keys: number;
  /** The WAL: its segments, oldest first, and totals since the node started. */
  log: { segments: [id: number, bytes: number][]; appendedBytes: number; appends: number };
  /** The in-memory hash table. `dirty` slots point into memtables; `coldReads` counts reads that missed memory. */
  hashTable: {
    slots: number;
    used: number;
    dirty: number;
    arenaBytes: number;
    freeBytes: number;
    evicted: number;
    coldReads: number;
  };
  /** The active memtable. */
  memtable: MemtableView;
  /** Memtables waiting to be flushed, newest first. */
  frozen: MemtableView[];
  /** SSTables by level, starting at level 0. */
  levels: TableView[][];
  /** Bytes in the block cache. */
  cacheBytes: number;
  cacheHits: number;
  cacheMisses: number;
  /** Bytes written to SSTables per byte written by clients. */
  writeAmplification: number;
  /** Memtable flushes since the node started. */
  flushes: number;
  /** Compactions that merged SSTables. */
  compactions: number;
  /** Compactions that only moved an SSTable to the next level. */
  moves: number;
  /** Write backpressure, from 0 (none) to 1 (writes are stalled). */
  pressure: number;
  /** The error that currently prevents writes, if any. */
  trouble: string | null;
  /**
   * State of the AOF and RDB snapshots, or `null` if they are disabled. `changes` counts writes since the last
   * snapshot, `savedS` is that snapshot's time in seconds (0 if there is none), and `tail` is the end of the AOF.
   */
  archive: { aofBytes: number; waitingBytes: number; changes: number; savedS: number; tail: string } | null;
}

/** The state of a node, returned by `Ring.inspect()`. */
export interface NodeView {
  /** The node number, starting at 1. */
  number: number;
  /** The ID of the node's store, or `null` until it is opened. It changes when the node is wiped. */
  id: string | null;
  state: 'running' | 'paused' | 'starting' | 'draining' | 'dead' | 'gone';
  /** Offset of the node's wall clock in milliseconds. */
  skewMs: number;
  /** The files on the node's simulated disk and their sizes. */
  objects: [name: string, bytes: number][];
  /** `null` if the node's process is not running. */
  running: RunningView | null;
}
