//! Huge pages for large stores, and pre-faulting them ahead of writes.
//!
//! The operating system allocates and zeroes a page on first access. For a huge page that takes milliseconds, and a write
//! that waits for it delays all later writes.

use std::ops::Range;
use std::time::Duration;

use super::Tree;
use crate::memory::Memory;
use crate::{Runtime, Storage};

const POPULATE_INTERVAL: Duration = Duration::from_secs(1);

/// The minimum arena size for huge pages. Below it, address translation is a small part of a random read, and small pages
/// keep resident memory close to the data size: a single record makes a whole huge page resident.
const MIN_HUGE_ARENA_BYTES: usize = 64 << 20;

/// The minimum to populate ahead of writes, since each memtable that is frozen early starts a new arena chunk.
const MIN_LOOKAHEAD_BYTES: usize = 8 << 20;

/// Bytes pre-faulted per call. The kernel may lock the address space meanwhile, which blocks other threads, so the calls
/// are short and do not run at low priority.
const POPULATE_BATCH_BYTES: usize = 2 << 20;

pub(super) fn uses_huge_pages(arena_bytes: usize) -> bool {
    arena_bytes >= MIN_HUGE_ARENA_BYTES
}

/// Tracks how much of a large arena has been pre-faulted.
pub(super) struct PopulateProgress {
    populated_bytes: usize,
    /// The arena's high-water mark at the last check.
    written_bytes: usize,
}

impl PopulateProgress {
    /// Returns `None` if the arena does not use huge pages.
    pub(super) fn new(memory: &Memory) -> Option<Self> {
        uses_huge_pages(memory.arena_region().1).then_some(Self {
            populated_bytes: 0,
            written_bytes: 0,
        })
    }

    /// Returns the arena offsets to populate next: twice as far ahead as was written since the last call. Called once per
    /// [`POPULATE_INTERVAL`].
    fn next_range(&mut self, memory: &Memory) -> Range<usize> {
        let bytes = memory.arena_region().1;
        let written = memory.arena_written();
        let ahead = 2 * (written - self.written_bytes);
        let until = bytes.min(written + ahead.max(MIN_LOOKAHEAD_BYTES));
        let from = self.populated_bytes.max(written);
        self.populated_bytes = self.populated_bytes.max(until);
        self.written_bytes = written;
        from..until
    }
}

impl<S: Storage, R: Runtime> Tree<S, R> {
    /// Pre-faults the arena ahead of writes until the store stops.
    pub(crate) async fn populate_arena_forever(&self) {
        let Some(mut progress) = PopulateProgress::new(&self.memory) else {
            return;
        };
        while !self.context.is_stopping() {
            let range = progress.next_range(&self.memory);
            self.populate(Memory::arena_region, range).await;
            self.context.sleep(POPULATE_INTERVAL).await;
        }
    }

    pub(crate) fn has_huge_pages(&self) -> bool {
        uses_huge_pages(self.memory.arena_region().1)
    }

    /// Pre-faults the whole hash table, since a few thousand keys touch all of its huge pages.
    pub(crate) async fn populate_hash_table(&self) {
        let bytes = self.memory.table_region().1;
        self.populate(Memory::table_region, 0..bytes).await;
    }

    async fn populate(&self, region: fn(&Memory) -> (*const u8, usize), range: Range<usize>) {
        for from in range.clone().step_by(POPULATE_BATCH_BYTES) {
            if self.context.is_stopping() {
                return;
            }
            let start = region(&self.memory).0.wrapping_add(from);
            (self.context.runtime).populate(start, POPULATE_BATCH_BYTES.min(range.end - from));
            self.context.runtime.breathe().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{Kind, Record};

    const MIB: usize = 1 << 20;

    #[test]
    fn pages_are_populated_ahead_of_writes_and_only_once() {
        let memory = Memory::new(MIB, 64 * MIB, |_, _| ()).unwrap();
        let mut progress = PopulateProgress::new(&memory).unwrap();
        let mut set = memory.chunk_set();
        let value = vec![7; MIB / 2 + 1];
        let mut write_chunks = |chunks: u64| {
            for n in 0..chunks {
                let record = Record {
                    key: b"key",
                    seq: n,
                    kind: Kind::PUT,
                    deadline_ms: 0,
                    value: &value,
                };
                set.write(&record).unwrap();
            }
        };
        let mut next_range = || {
            let range = progress.next_range(&memory);
            (range.start / MIB, range.len() / MIB)
        };
        assert_eq!([next_range(), next_range()], [(0, 8), (8, 0)]);
        write_chunks(10);
        assert_eq!(next_range(), (10, 20));
        write_chunks(30);
        assert_eq!(next_range(), (40, 24));
    }
}
