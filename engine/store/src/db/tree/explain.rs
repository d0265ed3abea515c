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

/// One step of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The hash table was probed.
    HashTable {
        /// What it knew: "hit", "deleted", "apart" (a separated value), "older" or "miss".
        answer: &'static str,
    },
    /// A memtable was searched.
    Memtable {
        /// Its number.
        memtable: u64,
        /// Whether it had a version.
        found: bool,
    },
    /// A table was considered.
    Table {
        /// Its number.
        table: u64,
        /// The level it is on.
        level: usize,
    },
    /// A table's bloom filter was asked.
    Filter {
        /// The table.
        table: u64,
        /// Its answer: `false` spared the table.
        may_hold: bool,
    },
    /// A block was read.
    Block(BlockRead),
}

/// The path that a read took through the layers, in order, and its result.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Explanation {
    /// Each layer that was asked, and its answer.
    pub steps: Vec<Step>,
    /// Whether the key was there.
    pub found: bool,
    /// Length of the value, in bytes.
    pub value_bytes: usize,
    /// How long it took, in nanoseconds of the host's monotonic clock.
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
        let (found, bytes) = (
            if self.found { "found" } else { "not found" },
            self.value_bytes,
        );
        write!(f, "{found}, {bytes} bytes, in {} ns", self.took_ns)
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::HashTable { answer } => write!(f, "hash table: {answer}"),
            Self::Memtable { memtable, found } => {
                write!(
                    f,
                    "memtable {memtable}: {}",
                    if *found { "has it" } else { "has it not" }
                )
            }
            Self::Table { table, level } => write!(f, "level {level}, table {table}"),
            Self::Filter { table, may_hold } => {
                let answer = if *may_hold {
                    "may hold it"
                } else {
                    "holds it not"
                };
                write!(f, "  filter of table {table}: {answer}")
            }
            Self::Block(read) => {
                let source = match read.source {
                    BlockSource::Pinned => "open table",
                    BlockSource::Cache => "block cache",
                    BlockSource::Storage => "storage",
                };
                write!(
                    f,
                    "  {:?} block of table {} at {}, {} bytes, from the {source}",
                    read.kind, read.table, read.offset, read.bytes
                )
            }
        }
    }
}
