//! Heap storage for memtable records that do not fit in the arena or the hash table.
//!
//! A committed entry must be applied in full, even if it was accepted under a larger memory budget. Records that do not fit
//! stay on the heap until the memtable is flushed. They have no hash table slot, so while any exist, a reader whose probe
//! misses must search the memtables, and cache fills are disabled.

use std::sync::OnceLock;

use crate::record::{Kind, Record};

/// The number of records in the first segment. Each later segment is twice as long as the previous one.
const FIRST_SEGMENT_LEN: usize = 256;

/// An append-only array whose elements never move, so that readers can borrow them without a lock.
#[derive(Default)]
pub(super) struct SpillArea {
    segments: [OnceLock<Box<[OnceLock<SpilledRecord>]>>; 32],
}

struct SpilledRecord {
    key_and_value: Box<[u8]>,
    key_len: usize,
    seq: u64,
    kind: Kind,
    deadline_ms: u64,
}

/// Returns the segment that contains `index`, and the offset within it.
fn locate(index: usize) -> (usize, usize) {
    let segment = (index / FIRST_SEGMENT_LEN + 1).ilog2() as usize;
    (segment, index - FIRST_SEGMENT_LEN * ((1 << segment) - 1))
}

impl SpillArea {
    pub(super) fn is_empty(&self) -> bool {
        self.segments[0].get().is_none()
    }

    /// Stores a copy of `record`. The single writer passes the indexes in order, from 0.
    pub(super) fn insert(&self, index: usize, record: &Record<'_>) {
        let (segment, offset) = locate(index);
        let allocate = || {
            let cells = std::iter::repeat_with(OnceLock::new);
            cells.take(FIRST_SEGMENT_LEN << segment).collect()
        };
        self.segments[segment].get_or_init(allocate)[offset].get_or_init(|| SpilledRecord {
            key_and_value: [record.key, record.value].concat().into(),
            key_len: record.key.len(),
            seq: record.seq,
            kind: record.kind,
            deadline_ms: record.deadline_ms,
        });
    }

    /// Panics unless a record was inserted at `index`.
    #[cold]
    pub(super) fn get(&self, index: usize) -> Record<'_> {
        let (segment, offset) = locate(index);
        let spilled = self.segments[segment]
            .get()
            .and_then(|cells| cells[offset].get())
            .expect("an address is only handed out for a record that was stored");
        let (key, value) = spilled.key_and_value.split_at(spilled.key_len);
        Record {
            key,
            seq: spilled.seq,
            kind: spilled.kind,
            deadline_ms: spilled.deadline_ms,
            value,
        }
    }
}
