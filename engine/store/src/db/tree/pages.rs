//! The memory pages of a large store: huge ones, populated before they are written to.
//!
//! Systems provide a page when it is first touched, and fill it with zeroes then. For a huge page that takes
//! milliseconds, and a write that has to wait for it delays all that come after.

use std::ops::Range;
use std::time::Duration;

use super::Tree;
use crate::memory::Memory;
use crate::{Runtime, Storage};

/// The time between two checks of how much was written.
const LOOKS_APART: Duration = Duration::from_secs(1);

/// An arena from which on huge pages are asked for. In less, translating addresses takes little of a random read, and
/// a store stays as small as what it holds: a huge page is resident for the sake of any record on it.
const HUGE_FROM_BYTES: usize = 64 << 20;

/// At least so much is populated ahead: memtables that are frozen early begin a chunk each.
const AHEAD_LEAST_BYTES: usize = 8 << 20;

/// Pages that are populated at once. Meanwhile the system may block every other change of the process's address space,
/// and the threads that wait for one: so this does not run with the low priority of long work, either.
const STEP_BYTES: usize = 2 << 20;

/// Whether a store with so large an arena lies on huge pages.
pub(super) fn are_huge(arena_bytes: usize) -> bool {
    arena_bytes >= HUGE_FROM_BYTES
}

/// How far the pages of a large arena are populated.
pub(super) struct Pages {
    ready_bytes: usize,
    /// How far it had been written to at the last check.
    written_bytes: usize,
}

impl Pages {
    /// `None` where pages are small.
    pub(super) fn of(memory: &Memory) -> Option<Self> {
        are_huge(memory.arena_region().1).then_some(Self {
            ready_bytes: 0,
            written_bytes: 0,
        })
    }

    /// What to populate now, in bytes from the start of the arena: twice as much as was needed since the last time.
    /// Called once each [`LOOKS_APART`].
    fn due(&mut self, memory: &Memory) -> Range<usize> {
        let bytes = memory.arena_region().1;
        let written = memory.arena_written();
        let ahead = 2 * (written - self.written_bytes);
        let until = bytes.min(written + ahead.max(AHEAD_LEAST_BYTES));
        let from = self.ready_bytes.max(written);
        self.ready_bytes = self.ready_bytes.max(until);
        self.written_bytes = written;
        from..until
    }
}

impl<S: Storage, R: Runtime> Tree<S, R> {
    /// The task that populates memory before it is written to.
    pub(crate) async fn prepare_pages_forever(&self) {
        let Some(mut pages) = Pages::of(&self.memory) else {
            return;
        };
        while !self.context.is_stopping() {
            self.populate(Memory::arena_region, pages.due(&self.memory))
                .await;
            self.context.sleep(LOOKS_APART).await;
        }
    }

    pub(crate) fn has_huge_pages(&self) -> bool {
        are_huge(self.memory.arena_region().1)
    }

    /// Populates the hash table, of which a few thousand keys touch every huge page.
    pub(crate) async fn populate_hash_table(&self) {
        let bytes = self.memory.table_region().1;
        self.populate(Memory::table_region, 0..bytes).await;
    }

    async fn populate(&self, region: fn(&Memory) -> (*const u8, usize), part: Range<usize>) {
        for from in part.clone().step_by(STEP_BYTES) {
            if self.context.is_stopping() {
                return;
            }
            let start = region(&self.memory).0.wrapping_add(from);
            (self.context.runtime).populate(start, STEP_BYTES.min(part.end - from));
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
    fn what_is_written_next_is_ready_and_no_page_twice() {
        let memory = Memory::new(MIB, 64 * MIB, |_, _| ()).unwrap();
        let mut pages = Pages::of(&memory).unwrap();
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
        let mut due = || {
            let due = pages.due(&memory);
            (due.start / MIB, due.len() / MIB)
        };
        assert_eq!([due(), due()], [(0, 8), (8, 0)]);
        write_chunks(10);
        assert_eq!(due(), (10, 20));
        write_chunks(30);
        assert_eq!(due(), (40, 24));
    }
}
