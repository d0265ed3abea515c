//! Flushes frozen memtables to level 0.

use std::sync::Arc;

use super::Tree;
use super::outputs::{LargeValues, OutputRangeDeletes, OutputWriter};
use super::sources::Source;
use crate::db::context::FLUSH;
use crate::lsm::compaction::filter::{Decision, FilterRules, RecordFilter};
use crate::lsm::cursor::{Cursor, Direction, Position};
use crate::lsm::levels::Edit;
use crate::lsm::memtable::Memtable;
use crate::lsm::merge::MergeCursor;
use crate::lsm::range_deletes::RangeDeletes;
use crate::record::{MAX_SEQ, hash_key};
use crate::{Result, Runtime, Storage};

/// The number of frozen memtables at which applying entries stalls.
const MAX_FROZEN: usize = 2;

/// An immutable memtable that is waiting to be flushed.
#[derive(Clone)]
pub struct FrozenMemtable {
    pub(crate) memtable: Arc<Memtable>,
    /// The last sequence number when the memtable was frozen.
    pub(crate) seq: u64,
    /// The index and timestamp of the memtable's last entry.
    pub(crate) index: u64,
    pub(crate) time_ms: u64,
    /// The position up to which the WAL is obsolete once the memtable is flushed.
    pub(crate) position: u64,
}

impl<S: Storage, R: Runtime> Tree<S, R> {
    /// Returns the memtables waiting to be flushed, oldest first.
    pub(crate) fn frozen(&self) -> Vec<FrozenMemtable> {
        self.frozen.lock().iter().cloned().collect()
    }

    pub(crate) fn is_oldest_frozen(&self, frozen: &FrozenMemtable) -> bool {
        (self.frozen.lock().front()).is_some_and(|first| first.memtable.id == frozen.memtable.id)
    }

    pub(crate) fn has_frozen(&self) -> bool {
        !self.frozen.lock().is_empty()
    }

    /// Whether a memtable has to be flushed before more is written.
    pub(crate) fn lacks_memory(&self) -> bool {
        self.frozen.lock().len() >= MAX_FROZEN
    }

    /// The WAL position of the newest frozen memtable, or 0 if there is none.
    pub(crate) fn frozen_position(&self) -> u64 {
        self.frozen.lock().back().map_or(0, |last| last.position)
    }

    /// Waits for the next memtable to flush, or returns `None` on shutdown.
    pub(crate) async fn next_to_flush(&self) -> Option<FrozenMemtable> {
        let next = || match self.context.is_stopping() {
            true => Some(None),
            false => self.frozen.lock().front().cloned().map(Some),
        };
        self.flush_signal.wait(next).await
    }

    /// Waits until the memtables frozen before `seq` are flushed. Fails if an error or shutdown prevents that.
    pub(crate) async fn await_flush_before(&self, seq: u64) -> Result<()> {
        let context = &self.context;
        let check = || {
            if (self.frozen.lock().front()).is_none_or(|first| first.seq >= seq) {
                return Some(Ok(()));
            }
            let error = context.counters.error_of(FLUSH);
            let error = error.or_else(|| context.health.failure());
            error.or(context.check_running().err()).map(Err)
        };
        context.wait_until(check).await
    }

    /// Returns the retention rules for level 0 SSTables with the given range deletes.
    pub(super) fn level0_rules(&self, deletes: RangeDeletes) -> FilterRules {
        FilterRules {
            snapshots: self.snapshots.seqs(),
            // Expired records are left to compaction, which can check the lower levels.
            expire_at_ms: 0,
            zero_seqs: false,
            deletes,
        }
    }

    /// Writes the oldest frozen memtables, given oldest first, to level 0 SSTables.
    pub(crate) async fn write_level0(self: &Arc<Self>, frozen: &[FrozenMemtable]) -> Result<Edit> {
        let mut sets = frozen.iter().map(|frozen| frozen.memtable.range_deletes());
        let mut deletes: RangeDeletes = sets.next().as_deref().cloned().unwrap_or_default();
        deletes.extend(sets.flat_map(|newer| newer.clip(&[], None)));
        let rules = self.level0_rules(deletes);
        let sort = |frozen: &FrozenMemtable| {
            // Later snapshots see only the memtable's newest version of each key.
            let earlier = rules.snapshots.iter().filter(|&&seq| seq < frozen.seq);
            frozen.memtable.sort(earlier.copied().max().unwrap_or(0))
        };
        let filter = RecordFilter::new(rules.clone());
        let large_values = LargeValues::Memtables(frozen.to_vec());
        let deletes = OutputRangeDeletes::new(rules.clone(), None);
        let mut outputs = OutputWriter::new(self, 0, large_values, deletes);
        let written = if let [only] = frozen {
            self.flush_into(sort(only), filter, &mut outputs).await
        } else {
            let runs = frozen.iter().map(sort).map(Source::<S::Reader>::Run);
            let merged = MergeCursor::new(runs.collect(), Direction::Forward);
            self.flush_into(merged, filter, &mut outputs).await
        };
        outputs.finish(written).await
    }

    async fn flush_into(
        &self,
        mut cursor: impl Cursor,
        mut filter: RecordFilter,
        outputs: &mut OutputWriter<S, R>,
    ) -> Result<()> {
        let mut position = cursor.seek(None)?;
        while position == Position::Record {
            let record = cursor.record();
            if filter.decide(record, |_| true) != Decision::Drop {
                outputs.add(record, false).await?;
            }
            position = cursor.step()?;
        }
        Ok(())
    }

    /// Completes a committed flush: drops the hash table entries and range deletes that must not outlive the memtables.
    pub(crate) async fn finish_flush(&self, memtables: &[FrozenMemtable]) {
        for (oldest, flushed) in self.frozen.lock().drain(..memtables.len()).zip(memtables) {
            debug_assert_eq!(
                oldest.memtable.id, flushed.memtable.id,
                "memtables are flushed in order"
            );
        }
        let flushed = || memtables.iter().map(|frozen| &frozen.memtable);
        for memtable in flushed().filter(|memtable| memtable.has_large()) {
            memtable.for_each_large(|addr, record| {
                self.memory.remove_if(hash_key(record.key), addr);
            });
        }
        for memtable in flushed() {
            let ranges = memtable.range_deletes();
            if ranges.is_empty() {
                continue;
            }
            // Evict the covered records, because no in-memory range delete will hide them any more.
            let covered = |key: &[u8], seq| ranges.covering_seq(key, MAX_SEQ) > seq;
            for () in self.memory.sweep(ranges.newest_seq(), covered) {
                self.context.runtime.breathe().await;
            }
            self.unflushed_deletes.remove_upto(ranges.newest_seq());
        }
        self.on_tables_changed();
    }
}
