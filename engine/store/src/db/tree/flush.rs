//! The flush: frozen memtables become tables of level 0.

use std::sync::Arc;

use super::Tree;
use super::outputs::{KeptDeletes, LargeValues, Outputs};
use super::sources::Source;
use crate::lsm::compaction::filter::{Retain, Rules, Verdict};
use crate::lsm::cursor::{Cursor, Direction, Position};
use crate::lsm::levels::Edit;
use crate::lsm::memtable::Memtable;
use crate::lsm::merge::MergeCursor;
use crate::lsm::range_deletes::RangeDeletes;
use crate::record::{SEQ_MAX, hash_key};
use crate::{Result, Runtime, Storage};

/// How many memtables may wait to be flushed before applying has to wait.
const MAX_FROZEN: usize = 2;

/// A memtable that is no longer written to.
#[derive(Clone)]
pub struct Frozen {
    pub(crate) memtable: Arc<Memtable>,
    /// The last sequence number at that time.
    pub(crate) seq: u64,
    /// The index and the time of its last entry.
    pub(crate) index: u64,
    pub(crate) time_ms: u64,
    /// The log position up to which it makes the log unnecessary.
    pub(crate) position: u64,
}

impl<S: Storage, R: Runtime> Tree<S, R> {
    /// The memtables that wait to be flushed, oldest first.
    pub(crate) fn frozen(&self) -> Vec<Frozen> {
        self.frozen.lock().iter().cloned().collect()
    }

    pub(crate) fn is_oldest_frozen(&self, frozen: &Frozen) -> bool {
        (self.frozen.lock().front()).is_some_and(|first| first.memtable.id == frozen.memtable.id)
    }

    pub(crate) fn has_frozen(&self) -> bool {
        !self.frozen.lock().is_empty()
    }

    /// Whether a memtable has to be flushed before more is written.
    pub(crate) fn lacks_memory(&self) -> bool {
        self.frozen.lock().len() >= MAX_FROZEN
    }

    /// The log position of the newest frozen memtable; 0 without one.
    pub(crate) fn frozen_position(&self) -> u64 {
        self.frozen.lock().back().map_or(0, |last| last.position)
    }

    /// Waits for the next memtable to flush; `None` when the store stops.
    pub(crate) async fn next_to_flush(&self) -> Option<Frozen> {
        let next = || match self.context.is_stopping() {
            true => Some(None),
            false => self.frozen.lock().front().cloned().map(Some),
        };
        self.flush_wanted.wait(next).await
    }

    /// Waits until the memtables that were frozen before `seq` are flushed. Fails with what prevents that.
    pub(crate) async fn await_flush_before(&self, seq: u64) -> Result<()> {
        let context = &self.context;
        let check = || {
            if (self.frozen.lock().front()).is_none_or(|first| first.seq >= seq) {
                return Some(Ok(()));
            }
            let error = context.counters.flush_error();
            error
                .or_else(|| context.health.failure())
                .or(context.check_running().err())
                .map(Err)
        };
        context.wait_until(check).await
    }

    /// What tables of level 0 keep, given their range deletes.
    pub(super) fn level0_rules(&self, deletes: &RangeDeletes) -> Rules {
        Rules {
            snapshots: self.snapshots.seqs(),
            // Expired records are left to compaction, which knows what lies below.
            expire_at_ms: 0,
            zero: false,
            deletes: deletes.clone(),
        }
    }

    /// Writes the oldest frozen memtables, given oldest first, as tables.
    pub(crate) async fn write_level0(self: &Arc<Self>, all: &[Frozen]) -> Result<Edit> {
        let mut deletes = all.iter().map(|frozen| frozen.memtable.range_deletes());
        let mut own: RangeDeletes = deletes.next().as_deref().cloned().unwrap_or_default();
        own.extend(deletes.flat_map(|newer| newer.clip(&[], None)));
        let rules = self.level0_rules(&own);
        let sort = |frozen: &Frozen| {
            // Later snapshots see only the newest version that the memtable has of each key.
            let within = rules.snapshots.iter().filter(|&&seq| seq < frozen.seq);
            frozen.memtable.sort(within.copied().max().unwrap_or(0))
        };
        let retain = Retain::new(rules.clone());
        let kept = KeptDeletes::new(retain.clone(), own, None);
        let mut outputs = Outputs::new(self, 0, LargeValues::Memtables(all.to_vec()), kept);
        let written = if let [only] = all {
            self.flush_into(sort(only), retain, &mut outputs).await
        } else {
            let runs = all.iter().map(sort).map(Source::<S::Reader>::Run);
            let merged = MergeCursor::new(runs.collect(), Direction::Forward);
            self.flush_into(merged, retain, &mut outputs).await
        };
        outputs.finish(written).await
    }

    async fn flush_into(
        &self,
        mut cursor: impl Cursor,
        mut retain: Retain,
        outputs: &mut Outputs<S, R>,
    ) -> Result<()> {
        let mut position = cursor.seek(None)?;
        while position == Position::Record {
            let record = cursor.record();
            if retain.judge(record, |_| true) != Verdict::Drop {
                outputs.add(record, false).await?;
            }
            position = cursor.step()?;
        }
        Ok(())
    }

    /// Ends a flush that is committed. Removes from the hash table and the list of range deletes what must not outlive
    /// the memtables.
    pub(crate) async fn retire(&self, all: &[Frozen]) {
        for (oldest, flushed) in self.frozen.lock().drain(..all.len()).zip(all) {
            debug_assert_eq!(
                oldest.memtable.id, flushed.memtable.id,
                "memtables are flushed in order"
            );
        }
        for frozen in all.iter().filter(|frozen| frozen.memtable.has_large()) {
            frozen.memtable.for_each_large(|addr, record| {
                self.memory.forget_if(hash_key(record.key), addr);
            });
        }
        for frozen in all {
            let ranges = frozen.memtable.range_deletes();
            if ranges.is_empty() {
                continue;
            }
            // From here on no range delete in memory hides these records.
            let covered = |key: &[u8], seq| ranges.covering_seq(key, SEQ_MAX) > seq;
            for () in self.memory.sweep(ranges.newest(), covered) {
                self.context.runtime.breathe().await;
            }
            self.unflushed_ranges.forget_upto(ranges.newest());
        }
        self.tables_changed();
    }
}
