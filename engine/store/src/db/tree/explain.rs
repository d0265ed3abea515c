//! Tracing of point reads, for `Db::explain`.

use std::fmt;
use std::time::Duration;

use super::read::MemoryLookup;
use crate::Runtime;
use crate::lsm::trace::{BlockRead, BlockSource, Trace};

/// Receives an event for each component that a read consults. The implementation for `()` compiles to nothing.
pub(crate) trait DbTrace: Trace {
    /// Called after the hash table is probed.
    #[inline(always)]
    fn on_hash_lookup(&mut self, _lookup: &MemoryLookup) {}

    /// Called after a memtable is searched.
    #[inline(always)]
    fn on_memtable_lookup(&mut self, _memtable: u64, _found: bool) {}

    /// Called before searching an SSTable whose key range covers the key.
    #[inline(always)]
    fn on_table_lookup(&mut self, _table: u64, _level: usize) {}
}

impl DbTrace for () {}

/// One step of a lookup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The hash table was probed.
    HashTable {
        /// The result: "hit", "deleted", "apart" (a hit whose value is stored separately), "older" (the reader needs
        /// an older version than the cached one) or "miss".
        answer: &'static str,
    },
    /// A memtable was searched.
    Memtable {
        /// The memtable's ID.
        memtable: u64,
        /// Whether it contained a version of the key.
        found: bool,
    },
    /// An SSTable whose key range covers the key was searched.
    Table {
        /// The SSTable's ID.
        table: u64,
        /// The SSTable's level.
        level: usize,
    },
    /// An SSTable's Bloom filter was checked.
    Filter {
        /// The SSTable's ID.
        table: u64,
        /// `false` if the filter ruled the key out, so that the SSTable was skipped.
        may_hold: bool,
    },
    /// A block was read.
    Block(BlockRead),
}

/// A trace of one lookup, returned by [`Db::explain`](crate::Db::explain).
///
/// Its `Display` output has one line per step. The text is meant for people and may change between releases.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Explanation {
    /// The steps of the lookup, in order.
    pub steps: Vec<Step>,
    /// Whether the key exists.
    pub found: bool,
    /// Length of the value in bytes, or 0 if the key was not found.
    pub value_bytes: usize,
    /// Duration of the lookup in nanoseconds, measured by the runtime's monotonic clock.
    pub took_ns: u64,
}

/// Records the steps of a read, and the elapsed time at each.
pub(crate) struct TimedTrace<R> {
    runtime: R,
    started_at: Duration,
    steps: Vec<Step>,
    step_times_ns: Vec<u64>,
}

impl<R: Runtime> TimedTrace<R> {
    pub(crate) fn new(runtime: &R) -> Self {
        Self {
            runtime: runtime.clone(),
            started_at: runtime.monotonic(),
            steps: Vec::new(),
            step_times_ns: Vec::new(),
        }
    }

    fn elapsed_ns(&self) -> u64 {
        (self.runtime.monotonic() - self.started_at).as_nanos() as u64
    }

    fn record(&mut self, step: Step) {
        self.step_times_ns.push(self.elapsed_ns());
        self.steps.push(step);
    }

    /// Returns the finished read's explanation, without its result, and the elapsed nanoseconds at each step.
    pub(crate) fn finish(self) -> (Explanation, Vec<u64>) {
        let explanation = Explanation {
            took_ns: self.elapsed_ns(),
            steps: self.steps,
            ..Explanation::default()
        };
        (explanation, self.step_times_ns)
    }
}

impl<R: Runtime> Trace for TimedTrace<R> {
    fn on_filter_check(&mut self, table: u64, may_hold: bool) {
        self.record(Step::Filter { table, may_hold });
    }

    fn on_block_read(&mut self, read: BlockRead) {
        self.record(Step::Block(read));
    }
}

impl<R: Runtime> DbTrace for TimedTrace<R> {
    fn on_hash_lookup(&mut self, lookup: &MemoryLookup) {
        let answer = match lookup {
            MemoryLookup::Inline(_) => "hit",
            MemoryLookup::Separated(..) => "apart",
            MemoryLookup::Absent => "deleted",
            MemoryLookup::TooNew => "older",
            MemoryLookup::Miss => "miss",
        };
        self.record(Step::HashTable { answer });
    }

    fn on_memtable_lookup(&mut self, memtable: u64, found: bool) {
        self.record(Step::Memtable { memtable, found });
    }

    fn on_table_lookup(&mut self, table: u64, level: usize) {
        self.record(Step::Table { table, level });
    }
}

impl fmt::Display for Explanation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for step in &self.steps {
            writeln!(f, "{step}")?;
        }
        match self.found {
            true => write!(f, "found, {} bytes,", self.value_bytes)?,
            false => f.write_str("not found")?,
        }
        write!(f, " in {} ns", self.took_ns)
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::HashTable { answer } => {
                let description = match *answer {
                    "apart" => "hit, value stored separately",
                    "older" => "newer version only",
                    other => other,
                };
                write!(f, "hash table: {description}")
            }
            Self::Memtable { memtable, found } => {
                let description = if *found { "hit" } else { "miss" };
                write!(f, "memtable {memtable}: {description}")
            }
            Self::Table { table, level } => write!(f, "SSTable {table} (level {level})"),
            Self::Filter { table, may_hold } => {
                let description = match may_hold {
                    true => "possible match",
                    false => "no match",
                };
                write!(f, "  Bloom filter of SSTable {table}: {description}")
            }
            Self::Block(read) => {
                let source = match read.source {
                    BlockSource::Pinned => "pinned blocks",
                    BlockSource::Cache => "block cache",
                    BlockSource::Storage => "storage",
                };
                write!(
                    f,
                    "  {:?} block of SSTable {} at offset {}: {} bytes from {source}",
                    read.kind, read.table, read.offset, read.bytes
                )
            }
        }
    }
}
