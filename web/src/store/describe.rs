//! Statistics and reports of a store as JavaScript objects.

use js_sys::{Array, Object, Reflect};
use trilith::db::{Access, Step, Verified};
use trilith::{Error, Explanation, Stats};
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

/// An object whose properties are being set.
struct Filling(Object);

impl Filling {
    fn new() -> Self {
        Self(Object::new())
    }

    fn set(self, name: &str, value: impl Into<JsValue>) -> Self {
        let _ = Reflect::set(&self.0, &name.into(), &value.into());
        self
    }

    /// Numbers are doubles in JavaScript.
    fn count(self, name: &str, value: u64) -> Self {
        self.set(name, value as f64)
    }
}

fn errors<'a>(errors: impl Iterator<Item = &'a Error>) -> Array {
    errors.map(error::to_js).collect()
}

pub(super) fn stats(stats: &Stats, access: Access, transactions: Option<u64>) -> JsValue {
    let levels: Array = stats
        .levels
        .iter()
        .map(|level| {
            let filling = Filling::new().count("tables", level.tables as u64);
            filling.count("bytes", level.bytes).0
        })
        .collect();
    let background = stats
        .background_errors
        .iter()
        .fold(Filling::new(), |filling, (name, error)| {
            filling.set(name, error::to_js(error))
        });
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
    let mut filling = Filling::new().set(
        "access",
        match access {
            Access::ReadWrite => "read-write",
            Access::DeleteOnly => "delete-only",
            Access::ReadOnly => "read-only",
        },
    );
    for (name, value) in counts {
        filling = filling.count(name, value);
    }
    filling = filling
        .set("levels", levels)
        .set("pressure", stats.pressure)
        .set("backgroundErrors", background.0);
    if let Some(trouble) = &stats.trouble {
        filling = filling.set("trouble", error::to_js(trouble));
    }
    if let Some(transactions) = transactions {
        filling = filling.count("transactions", transactions);
    }
    filling.0.into()
}

pub(super) fn verified(verified: &Verified) -> JsValue {
    Filling::new()
        .count("tables", verified.tables as u64)
        .count("valuesFiles", verified.values_files as u64)
        .count("segments", verified.segments as u64)
        .count("records", verified.records)
        .count("entries", verified.entries)
        .set("problems", errors(verified.problems.iter()))
        .0
        .into()
}

pub(super) fn explanation(explanation: &Explanation) -> JsValue {
    let steps: Array = explanation.steps.iter().map(step).collect();
    Filling::new()
        .set("found", explanation.found)
        .count("valueBytes", explanation.value_bytes as u64)
        .set("tookMs", explanation.took_ns as f64 / 1e6)
        .set("steps", steps)
        .0
        .into()
}

fn step(step: &Step) -> JsValue {
    let filling = Filling::new();
    let filling = match step {
        Step::HashTable { answer } => filling.set("layer", "memory").set("answer", *answer),
        Step::Memtable { memtable, found } => filling
            .set("layer", "memtable")
            .count("memtable", *memtable)
            .set("found", *found),
        Step::Table { table, level } => filling
            .set("layer", "table")
            .count("table", *table)
            .count("level", *level as u64),
        Step::Filter { table, may_hold } => filling
            .set("layer", "filter")
            .count("table", *table)
            .set("mayHold", *may_hold),
        Step::Block(read) => filling
            .set("layer", "block")
            .count("table", read.table)
            .set("kind", format!("{:?}", read.kind).to_ascii_lowercase())
            .count("offset", read.offset)
            .count("bytes", read.bytes as u64)
            .set("source", format!("{:?}", read.source).to_ascii_lowercase()),
    };
    filling.0.into()
}
