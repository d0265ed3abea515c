//! Blind writes: while a node's log is replayed, a write does not look up what it replaces.
//!
//! Key counts are exact, so a write has to know whether its key was there. After a restart that would be a read of a
//! cold table for most keys, and seconds before the first reply. So replay assumes that a key which memory does not
//! know is absent, and marks the record that it writes. Once the store serves, the marked keys are looked up in order,
//! which reads each block once, and the counts are corrected. DBSIZE waits for that. Ranges that have held large
//! collections always look up, or their nodes would leak.
//!
//! No memtable with marks is flushed before that, nor one after it: a key that memory does not know has therefore not
//! been written since the marks began, and the tables hold what was there before. What an entry does to the keys must
//! not depend on a mark. A deadline that such a key had stays in the order of deadlines until it is due.
//!
//! An embedded store keeps no key counts, so `Db::put` never looks up the previous version.

use std::sync::Arc;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use parking_lot::Mutex;

use super::{Counts, Machine, RangeCore};
use crate::db::closing;
use crate::db::tree::View;
use crate::lsm::cursor::{Cursor, Direction, Position};
use crate::lsm::memtable::Memtable;
use crate::lsm::merge::MergeCursor;
use crate::sorted::SortedMap;
use crate::{Result, Runtime, Storage};

/// The name of these look-ups among the errors of background work.
const COUNTING: &str = "counting keys";
/// How many keys are looked up before the task yields.
const SLICE: usize = 256;
/// How long to wait before trying again what failed.
const RETRY: Duration = Duration::from_secs(1);

/// The marks. See the module.
#[derive(Default)]
pub(super) struct BlindWrites {
    /// Whether there may be marks whose keys have not been counted.
    open: AtomicBool,
    marks: Mutex<Arc<Marks>>,
    /// The newest mark.
    last: AtomicU64,
}

#[derive(Clone, Default)]
struct Marks {
    /// The sequence number before the first.
    base: u64,
    /// One bit a sequence number.
    bits: Vec<u64>,
}

impl Marks {
    fn add(&mut self, seq: u64) {
        let place = (seq - self.base) as usize;
        if self.bits.len() <= place / 64 {
            self.bits.resize(place / 64 + 1, 0);
        }
        self.bits[place / 64] |= 1 << (place % 64);
    }

    fn has(&self, seq: u64) -> bool {
        let place = seq.checked_sub(self.base).map(|place| place as usize);
        place.is_some_and(|place| {
            let word = self.bits.get(place / 64).copied().unwrap_or(0);
            word >> (place % 64) & 1 != 0
        })
    }
}

/// By how much the counts of ranges are wrong.
pub(super) type Corrections = SortedMap<u32, Counts>;

/// What the look-ups have found.
#[derive(Default)]
struct Found {
    /// What was wrong at the end of each frozen memtable, by its number.
    frozen: Vec<(u64, Corrections)>,
    /// What is wrong now.
    now: Corrections,
}

impl BlindWrites {
    /// Whether there may be marks whose keys have not been counted.
    pub(super) fn are_open(&self) -> bool {
        self.open.load(Acquire)
    }

    /// Allows blind writes of keys that nothing newer than `seq` has written, unless they are allowed already.
    pub(super) fn allow_after(&self, seq: u64) {
        if !self.are_open() {
            *self.marks.lock() = Arc::new(Marks {
                base: seq,
                bits: Vec::new(),
            });
            self.open.store(true, Release);
        }
    }

    /// Marks a record that was written without a look-up.
    pub(super) fn mark(&self, seq: u64) {
        Arc::make_mut(&mut *self.marks.lock()).add(seq);
        self.last.store(seq, Relaxed);
    }

    /// Records up to this one must not be overwritten in place, which would take their marks away. For the holder of
    /// the right to apply.
    pub(super) fn floor(&self) -> u64 {
        match self.are_open() {
            true => self.last.load(Relaxed),
            false => 0,
        }
    }
}

/// Counts the marked keys, until it succeeds or the store is closed. Runs once the log has been replayed.
pub(super) async fn count_forever<S: Storage, R: Runtime, M: Machine>(core: &RangeCore<S, R, M>) {
    while !core.context.is_stopping() {
        let counted = async {
            let found = look_up_marked(core).await?;
            // Applying freezes memtables, and records the counts with them.
            let applying = core.begin_apply().await?;
            correct(core, &found);
            drop(applying);
            Ok(())
        };
        match counted.await {
            Ok(()) => return core.context.counters.set_background_error(COUNTING, None),
            Err(error) => {
                tracing::error!(%error, "cannot count keys; retrying");
                core.context
                    .counters
                    .set_background_error(COUNTING, Some(error));
                core.context.notify();
                core.context.sleep(RETRY).await;
            }
        }
    }
}

/// Counts them once, for a task that holds the right to apply.
pub(super) async fn count_while_applying<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
) -> Result<()> {
    if core.layer.blind_writes.are_open() {
        let found = look_up_marked(core).await?;
        correct(core, &found);
    }
    Ok(())
}

/// Corrects the counts, unless that has been done.
fn correct<S: Storage, R: Runtime, M: Machine>(core: &RangeCore<S, R, M>, found: &Found) {
    if !core.layer.blind_writes.open.swap(false, AcqRel) {
        return;
    }
    let change = core.layer.table.lock().correct(&found.frozen, &found.now);
    core.layer.machine.recount(change);
    *core.layer.blind_writes.marks.lock() = Arc::default();
    core.context.notify();
}

async fn look_up_marked<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
) -> Result<Found> {
    let marks = Arc::clone(&core.layer.blind_writes.marks.lock());
    let view = core.tree.view();
    let mut found = Found::default();
    // The oldest first: the counts recorded with a memtable are as of its end.
    for memtable in view.frozen.iter().rev() {
        look_up_in(core, &view, memtable, &marks, &mut found.now).await?;
        found.frozen.push((memtable.id, found.now.clone()));
    }
    look_up_in(core, &view, &view.active, &marks, &mut found.now).await?;
    Ok(found)
}

async fn look_up_in<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    view: &View<S>,
    memtable: &Arc<Memtable>,
    marks: &Marks,
    wrong: &mut Corrections,
) -> Result<()> {
    let cursors = memtable.cursors(Direction::Forward, 0);
    let mut records = MergeCursor::new(cursors, Direction::Forward);
    let mut position = records.seek(None)?;
    let mut looked_up = 0_usize;
    while position == Position::Record {
        let record = records.record();
        if marks.has(record.seq) {
            if let Some(was) = core.tree.find_flushed(view, record.key, marks.base).await? {
                let range = M::range_of(record.key);
                let counts = wrong.get(&range).copied().unwrap_or_default();
                let one = Counts {
                    keys: 1,
                    with_deadline: i64::from(was.deadline_ms != 0),
                };
                wrong.insert(range, counts.less(one));
            }
            looked_up += 1;
            if looked_up.is_multiple_of(SLICE) {
                core.context.runtime.breathe().await;
                if core.context.is_stopping() {
                    return Err(closing());
                }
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
    core.context
        .wait_until(|| {
            if !core.layer.blind_writes.are_open() {
                return Some(Ok(()));
            }
            if core.context.is_stopping() {
                return Some(Err(closing()));
            }
            core.context.counters.error_of(COUNTING).map(Err)
        })
        .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_marked_is_marked_and_nothing_else() {
        let mut marks = Marks {
            base: 1000,
            bits: Vec::new(),
        };
        for seq in [1001, 1063, 1064, 5000] {
            marks.add(seq);
        }
        let marked: Vec<u64> = (0..10_000).filter(|&seq| marks.has(seq)).collect();
        assert_eq!(marked, [1001, 1063, 1064, 5000]);
    }
}
