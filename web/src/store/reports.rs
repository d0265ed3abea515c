//! Statistics and reports of a store as JavaScript objects.

use js_sys::{Array, Object, Reflect};
use trilith_store::db::{Access, Step, VerifyReport};
use trilith_store::{Explanation, Stats};
use wasm_bindgen::prelude::*;

use crate::error;

#[wasm_bindgen(typescript_custom_section)]
const TYPES: &str = r#"
/** Which writes a store accepts: all, only deletes (its storage is full), or none. Reads are always accepted. */
export type Access = "read-write" | "delete-only" | "read-only";
/** Storage engine statistics. Counters start at 0 when the store is opened. */
export interface StoreStats {
  /** Which writes the store currently accepts. */
  access: Access;
  /** Estimated number of keys. */
  recordsEstimate: number;
  /** Sequence number of the latest write. */
  sequence: number;
  /** SSTable count and size per level, starting at level 0. */
  levels: { tables: number; bytes: number }[];
  /** Bytes in large-value files. */
  valuesBytes: number;
  /** Bytes in the active memtable. */
  memtableBytes: number;
  /** Memtables waiting to be flushed. */
  frozenMemtables: number;
  /** Number of WAL segments. */
  segments: number;
  /** Bytes of keys and values written by the application. */
  userBytes: number;
  /** Bytes appended to the WAL. */
  logBytes: number;
  /** Memtable flushes. */
  flushes: number;
  /** Bytes written by flushes. */
  flushBytes: number;
  /** Compactions that merged SSTables. */
  compactions: number;
  /** Compactions that only moved an SSTable to the next level. */
  moves: number;
  /** Bytes read by compactions. */
  compactionReadBytes: number;
  /** Bytes written by compactions. */
  compactionWriteBytes: number;
  /** Reads that could not be served from memory. */
  coldReads: number;
  /** Writes that were throttled by backpressure. */
  delayedWrites: number;
  /** Writes that stalled until a flush or compaction finished. */
  stoppedWrites: number;
  /** Write backpressure, from 0 (none) to 1 (writes are stalled). */
  pressure: number;
  /** The error that currently prevents writes, if any. */
  trouble?: Error;
  /** Unresolved errors of background tasks, by task name. */
  backgroundErrors: Record<string, Error>;
  /** Committed transactions. IndexedDB only. */
  transactions?: number;
}
/**
 * One step of a read.
 *
 * - `memory`: a hash table lookup. `"apart"` means that the value is in a large-value file, and `"older"` that the
 *   read needs an older version than the one in the hash table.
 * - `memtable`: a memtable lookup.
 * - `table`: an SSTable was consulted.
 * - `filter`: a Bloom filter check.
 * - `block`: a data, index or filter block was read.
 */
export type ExplainStep =
  | { layer: "memory"; answer: "hit" | "deleted" | "apart" | "older" | "miss" }
  | { layer: "memtable"; memtable: number; found: boolean }
  | { layer: "table"; table: number; level: number }
  | { layer: "filter"; table: number; mayHold: boolean }
  | { layer: "block"; table: number; kind: string; offset: number; bytes: number; source: "pinned" | "cache" | "storage" };
/** The path that a read took through the engine. */
export interface Explanation {
  /** Whether the key exists. */
  found: boolean;
  /** Size of the encoded value. */
  valueBytes: number;
  /** Duration of the read in milliseconds. */
  tookMs: number;
  /** The steps, in order. */
  steps: ExplainStep[];
}
/** The result of `verify()`: how much was checked, and the problems found. */
export interface Verified {
  tables: number;
  valuesFiles: number;
  segments: number;
  records: number;
  entries: number;
  problems: Error[];
}
"#;

struct ObjectBuilder(Object);

impl ObjectBuilder {
    fn new() -> Self {
        Self(Object::new())
    }

    fn set(self, name: &str, value: impl Into<JsValue>) -> Self {
        let _ = Reflect::set(&self.0, &name.into(), &value.into());
        self
    }

    /// Sets an integer property as a double, JavaScript's number type.
    fn set_u64(self, name: &str, value: u64) -> Self {
        self.set(name, value as f64)
    }
}

pub(super) fn stats(stats: &Stats, access: Access, transactions: Option<u64>) -> JsValue {
    let levels = stats.levels.iter().map(|level| {
        let builder = ObjectBuilder::new().set_u64("tables", level.tables as u64);
        builder.set_u64("bytes", level.bytes).0
    });
    let levels: Array = levels.collect();
    let mut background = ObjectBuilder::new();
    for (name, error) in &stats.background_errors {
        background = background.set(name, error::to_js(error));
    }
    let counts = [
        ("recordsEstimate", stats.records_estimate),
        ("sequence", stats.seq),
        ("valuesBytes", stats.values_bytes),
        ("memtableBytes", stats.memtable_bytes as u64),
        ("frozenMemtables", stats.frozen_memtables as u64),
        ("segments", stats.segments as u64),
        ("userBytes", stats.user_bytes),
        ("logBytes", stats.log_bytes),
        ("flushes", stats.flushes),
        ("flushBytes", stats.flush_bytes),
        ("compactions", stats.compactions),
        ("moves", stats.moves),
        ("compactionReadBytes", stats.compaction_read_bytes),
        ("compactionWriteBytes", stats.compaction_write_bytes),
        ("coldReads", stats.cold_reads),
        ("delayedWrites", stats.delayed_writes),
        ("stoppedWrites", stats.stopped_writes),
    ];
    let access = match access {
        Access::ReadWrite => "read-write",
        Access::DeleteOnly => "delete-only",
        Access::ReadOnly => "read-only",
    };
    let mut builder = ObjectBuilder::new().set("access", access);
    for (name, value) in counts {
        builder = builder.set_u64(name, value);
    }
    builder = builder
        .set("levels", levels)
        .set("pressure", stats.pressure)
        .set("backgroundErrors", background.0);
    if let Some(write_error) = &stats.trouble {
        builder = builder.set("trouble", error::to_js(write_error));
    }
    if let Some(transactions) = transactions {
        builder = builder.set_u64("transactions", transactions);
    }
    builder.0.into()
}

pub(super) fn verified(verified: &VerifyReport) -> JsValue {
    let problems: Array = verified.problems.iter().map(error::to_js).collect();
    ObjectBuilder::new()
        .set_u64("tables", verified.tables as u64)
        .set_u64("valuesFiles", verified.values_files as u64)
        .set_u64("segments", verified.segments as u64)
        .set_u64("records", verified.records)
        .set_u64("entries", verified.entries)
        .set("problems", problems)
        .0
        .into()
}

pub(super) fn explanation(explanation: &Explanation) -> JsValue {
    let steps: Array = explanation.steps.iter().map(step).collect();
    ObjectBuilder::new()
        .set("found", explanation.found)
        .set_u64("valueBytes", explanation.value_bytes as u64)
        .set("tookMs", explanation.took_ns as f64 / 1e6)
        .set("steps", steps)
        .0
        .into()
}

fn step(step: &Step) -> JsValue {
    let builder = ObjectBuilder::new();
    let builder = match step {
        Step::HashTable { answer } => builder.set("layer", "memory").set("answer", *answer),
        Step::Memtable { memtable, found } => builder
            .set("layer", "memtable")
            .set_u64("memtable", *memtable)
            .set("found", *found),
        Step::Table { table, level } => builder
            .set("layer", "table")
            .set_u64("table", *table)
            .set_u64("level", *level as u64),
        Step::Filter { table, may_hold } => builder
            .set("layer", "filter")
            .set_u64("table", *table)
            .set("mayHold", *may_hold),
        Step::Block(read) => builder
            .set("layer", "block")
            .set_u64("table", read.table)
            .set("kind", format!("{:?}", read.kind).to_ascii_lowercase())
            .set_u64("offset", read.offset)
            .set_u64("bytes", read.bytes as u64)
            .set("source", format!("{:?}", read.source).to_ascii_lowercase()),
    };
    builder.0.into()
}
