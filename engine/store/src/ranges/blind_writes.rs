//! Blind writes: during replay of a node's WAL, a write does not look up the value that it replaces.
//!
//! Key counts are exact, so a write must check whether its key existed. After a restart, most such checks would read an
//! uncached SSTable, and delay the first reply by seconds. Replay therefore assumes that a key which is not in memory is
//! absent, and marks the record that it writes. Once the store is serving, the marked keys are looked up in order, which
//! reads each block once, and the counts are corrected. DBSIZE waits for the correction. Ranges that have held large
//! collections always look up, or their chunks would leak.
//!
//! Until the correction, neither a memtable with marks nor any later one is flushed. A key that is not in memory has
//! therefore not been written since marking began, and the SSTables hold the earlier state. An entry's effect on the keys
//! must not depend on a mark. A blindly overwritten key's old deadline stays in the deadline index until it is due.
//!
//! An embedded store keeps no key counts, so `Db::put` never looks up the previous version.

use std::sync::Arc;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use parking_lot::Mutex;

use super::{Counts, Machine, RangeCore};
use crate::db::closing_error;
use crate::db::tree::View;
use crate::lsm::cursor::{Cursor, Direction, Position};
use crate::lsm::memtable::Memtable;
use crate::lsm::merge::MergeCursor;
use crate::sorted::SortedMap;
use crate::{Result, Runtime, Storage};

/// The name under which the recount's background errors are reported.
const RECOUNT: &str = "counting keys";
const LOOKUPS_PER_YIELD: usize = 256;
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Tracks the records that replay has written without a lookup.
#[derive(Default)]
pub(super) struct BlindWrites {
    /// Whether there may be marked records whose keys have not been counted.
    is_active: AtomicBool,
    marks: Mutex<Arc<Marks>>,
    /// The sequence number of the newest marked record.
    last_marked_seq: AtomicU64,
}

#[derive(Clone, Default)]
struct Marks {
    /// The last sequence number before marking began.
    base: u64,
    /// One bit per sequence number.
    bits: Vec<u64>,
}

impl Marks {
    fn add(&mut self, seq: u64) {
        let offset = (seq - self.base) as usize;
        if self.bits.len() <= offset / 64 {
            self.bits.resize(offset / 64 + 1, 0);
        }
        self.bits[offset / 64] |= 1 << (offset % 64);
    }

    fn contains(&self, seq: u64) -> bool {
        let offset = seq.checked_sub(self.base).map(|offset| offset as usize);
        offset.is_some_and(|offset| {
            let word = self.bits.get(offset / 64).copied().unwrap_or(0);
            word >> (offset % 64) & 1 != 0
        })
    }
}

/// The adjustment to each range's key counts.
pub(super) type Corrections = SortedMap<u32, Counts>;

/// The corrections that result from looking up the marked keys.
#[derive(Default)]
struct Recount {
    /// The corrections as of the end of each frozen memtable, with its id.
    frozen: Vec<(u64, Corrections)>,
    /// The corrections to the current counts.
    current: Corrections,
}

impl BlindWrites {
    pub(super) fn is_active(&self) -> bool {
        self.is_active.load(Acquire)
    }

    /// Allows blind writes of keys that have not been written after `seq`. Does nothing if they are already allowed.
    pub(super) fn allow_after(&self, seq: u64) {
        if !self.is_active() {
            *self.marks.lock() = Arc::new(Marks {
                base: seq,
                bits: Vec::new(),
            });
            self.is_active.store(true, Release);
        }
    }

    /// Marks a record that was written without a lookup.
    pub(super) fn mark(&self, seq: u64) {
        Arc::make_mut(&mut *self.marks.lock()).add(seq);
        self.last_marked_seq.store(seq, Relaxed);
    }

    /// Returns the sequence number up to which records must not be overwritten in place, which would lose their
    /// blind-write marks. The caller holds the apply lock.
    pub(super) fn preserve_upto(&self) -> u64 {
        match self.is_active() {
            true => self.last_marked_seq.load(Relaxed),
            false => 0,
        }
    }
}

/// Corrects the key counts after replay, retrying until it succeeds or the store is closed.
pub(super) async fn recount_with_retry<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
) {
    let context = &core.context;
    while !context.is_stopping() {
        let attempt = async {
            let recount = look_up_marked(core).await?;
            // Take the apply lock, because applying freezes memtables and records the counts with them.
            let applying = core.begin_apply().await?;
            apply_corrections(core, &recount);
            drop(applying);
            Ok(())
        };
        let Err(error) = attempt.await else {
            return context.counters.set_background_error(RECOUNT, None);
        };
        tracing::error!(%error, "cannot count keys; retrying");
        context.counters.set_background_error(RECOUNT, Some(error));
        context.notify();
        context.sleep(RETRY_DELAY).await;
    }
}

/// Makes one attempt to correct the key counts. The caller holds the apply lock.
pub(super) async fn recount_locked<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
) -> Result<()> {
    if core.layer.blind_writes.is_active() {
        let recount = look_up_marked(core).await?;
        apply_corrections(core, &recount);
    }
    Ok(())
}

/// Applies the corrections, unless another task already has.
fn apply_corrections<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    recount: &Recount,
) {
    if !core.layer.blind_writes.is_active.swap(false, AcqRel) {
        return;
    }
    let Recount { frozen, current } = recount;
    let change = core.layer.table.lock().correct_counts(frozen, current);
    core.layer.machine.adjust_counts(change);
    *core.layer.blind_writes.marks.lock() = Arc::default();
    core.context.notify();
}

async fn look_up_marked<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
) -> Result<Recount> {
    let marks = Arc::clone(&core.layer.blind_writes.marks.lock());
    let view = core.tree.view();
    let mut recount = Recount::default();
    // Oldest first: the counts recorded with a memtable are as of its end.
    for memtable in view.frozen.iter().rev() {
        recount_memtable(core, &view, memtable, &marks, &mut recount.current).await?;
        recount.frozen.push((memtable.id, recount.current.clone()));
    }
    recount_memtable(core, &view, &view.active, &marks, &mut recount.current).await?;
    Ok(recount)
}

async fn recount_memtable<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    view: &View<S>,
    memtable: &Arc<Memtable>,
    marks: &Marks,
    corrections: &mut Corrections,
) -> Result<()> {
    let cursors = memtable.cursors(Direction::Forward, 0);
    let mut records = MergeCursor::new(cursors, Direction::Forward);
    let mut position = records.seek(None)?;
    let mut looked_up = 0_usize;
    while position == Position::Record {
        let record = records.record();
        if marks.contains(record.seq) {
            if let Some(previous) = core.tree.find_flushed(view, record.key, marks.base).await? {
                let range = M::range_of(record.key);
                let counts = corrections.get(&range).copied().unwrap_or_default();
                let overcount = Counts {
                    keys: 1,
                    with_deadline: i64::from(previous.meta.deadline_ms != 0),
                };
                corrections.insert(range, counts.minus(overcount));
            }
            looked_up += 1;
            if looked_up.is_multiple_of(LOOKUPS_PER_YIELD) {
                core.context.runtime.breathe().await;
                core.context.check_running()?;
            }
        }
        position = records.step()?;
    }
    Ok(())
}

/// Waits until the counts are exact.
pub(super) async fn await_counts<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
) -> Result<()> {
    let check = || {
        if !core.layer.blind_writes.is_active() {
            return Some(Ok(()));
        }
        if core.context.is_stopping() {
            return Some(Err(closing_error()));
        }
        core.context.counters.error_of(RECOUNT).map(Err)
    };
    core.context.wait_until(check).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marks_contain_exactly_the_added_sequence_numbers() {
        let mut marks = Marks {
            base: 1000,
            bits: Vec::new(),
        };
        for seq in [1001, 1063, 1064, 5000] {
            marks.add(seq);
        }
        let marked: Vec<u64> = (0..10_000).filter(|&seq| marks.contains(seq)).collect();
        assert_eq!(marked, [1001, 1063, 1064, 5000]);
    }
}
