//! Explains the path that a read took.

use std::fmt;
use std::time::Duration;

use super::read::Known;
use crate::Runtime;
use crate::lsm::trace::{BlockRead, BlockSource, Trace};

/// Gets an event for each layer that a read asks. With `()` every event compiles to nothing.
pub(crate) trait DbTrace: Trace {
    /// The hash table has answered.
    #[inline(always)]
    fn memory_asked(&mut self, known: &Known) {
        let _ = known;
    }

    /// A memtable has answered.
    #[inline(always)]
    fn memtable_asked(&mut self, memtable: u64, found: bool) {
        let _ = (memtable, found);
    }

    /// A table whose keys span the key sought is about to be asked.
    #[inline(always)]
    fn table_asked(&mut self, table: u64, level: usize) {
        let _ = (table, level);
    }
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

/// Records the steps of a read, and when each was done.
pub(crate) struct Timed<R> {
    runtime: R,
    began: Duration,
    steps: Vec<Step>,
    after_ns: Vec<u64>,
}

impl<R: Runtime> Timed<R> {
    pub(crate) fn new(runtime: &R) -> Self {
        Self {
            runtime: runtime.clone(),
            began: runtime.monotonic(),
            steps: Vec::new(),
            after_ns: Vec::new(),
        }
    }

    fn elapsed_ns(&self) -> u64 {
        (self.runtime.monotonic() - self.began).as_nanos() as u64
    }

    fn note(&mut self, step: Step) {
        self.after_ns.push(self.elapsed_ns());
        self.steps.push(step);
    }

    /// The explanation of a read that has ended, without what it found.
    pub(crate) fn finish(self) -> (Explanation, Vec<u64>) {
        let explanation = Explanation {
            took_ns: self.elapsed_ns(),
            steps: self.steps,
            ..Explanation::default()
        };
        (explanation, self.after_ns)
    }
}

impl<R: Runtime> Trace for Timed<R> {
    fn filter_asked(&mut self, table: u64, may_hold: bool) {
        self.note(Step::Filter { table, may_hold });
    }

    fn block_read(&mut self, read: BlockRead) {
        self.note(Step::Block(read));
    }
}

impl<R: Runtime> DbTrace for Timed<R> {
    fn memory_asked(&mut self, known: &Known) {
        let answer = match known {
            Known::Here { .. } => "hit",
            Known::Separated { .. } => "apart",
            Known::Absent => "deleted",
            Known::Older => "older",
            Known::Cold => "miss",
        };
        self.note(Step::HashTable { answer });
    }

    fn memtable_asked(&mut self, memtable: u64, found: bool) {
        self.note(Step::Memtable { memtable, found });
    }

    fn table_asked(&mut self, table: u64, level: usize) {
        self.note(Step::Table { table, level });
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
                let answer = match *answer {
                    "apart" => "hit, value stored separately",
                    "older" => "newer version only",
                    other => other,
                };
                write!(f, "hash table: {answer}")
            }
            Self::Memtable { memtable, found } => {
                write!(
                    f,
                    "memtable {memtable}: {}",
                    if *found { "hit" } else { "miss" }
                )
            }
            Self::Table { table, level } => write!(f, "SSTable {table} (level {level})"),
            Self::Filter { table, may_hold } => {
                let answer = if *may_hold {
                    "possible match"
                } else {
                    "no match"
                };
                write!(f, "  Bloom filter of SSTable {table}: {answer}")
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
