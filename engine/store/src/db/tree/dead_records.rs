//! Estimates the dead (deleted or overwritten) data in each SSTable by sampling its records.
//!
//! Tombstone counts are not enough: a tombstone may shadow ten bytes, a large value or, as a range delete, the whole store.
//! And without further writes, no flush or compaction would merge tombstones with the records that they shadow. Exact
//! accounting would cost every write a lookup of the old size.

use std::sync::Arc;
use std::time::Duration;

use super::Tree;
use super::read::liveness::Liveness;
use crate::lsm::levels::TableMeta;
use crate::random::Random;
use crate::sorted::{SortedMap, SortedSet, sort_cold_by_key};
use crate::{Result, Runtime, Storage};

const SAMPLES_PER_TABLE: u64 = 32;

/// The share of dead data at which an SSTable is compacted.
const MIN_DEAD_PERCENT: u64 = 25;

/// Scanning this many bytes of an SSTable costs as much as sampling one SSTable.
const BYTES_PER_COST_UNIT: u64 = 256 << 10;

/// Dead-data estimates, by SSTable ID.
#[derive(Default)]
pub(super) struct Estimates {
    tables: SortedMap<u64, Estimate>,
    /// The visible sequence number at the last refresh.
    seq: u64,
}

/// The size of an SSTable and its separated values in bytes, broken down by liveness.
#[derive(Clone, Copy)]
struct Estimate {
    total: u64,
    deleted: u64,
    overwritten: u64,
    tombstones: u64,
    /// The monotonic time and the sequence number at which the estimate was made.
    time: Duration,
    seq: u64,
}

impl Estimate {
    /// Returns the reclaimable bytes, or 0 if they are too few to justify a compaction. Overwritten records count only
    /// while the store is idle, because ordinary compactions remove them otherwise.
    fn reclaimable_bytes(&self, is_idle: bool) -> u64 {
        let bytes = self.deleted + if is_idle { self.overwritten } else { 0 };
        let is_worthwhile = bytes * 100 >= self.total * MIN_DEAD_PERCENT;
        if is_worthwhile { bytes } else { 0 }
    }
}

/// Returns the size of an SSTable's separated values, unless it is negligible relative to the SSTable.
fn values_bytes(meta: &TableMeta) -> Option<u64> {
    let bytes = meta.values.iter().map(|values| values.bytes).sum();
    (bytes > meta.bytes / 4).then_some(bytes)
}

impl<S: Storage, R: Runtime> Tree<S, R> {
    /// Estimates the bytes in SSTables and value files that are invisible to new readers.
    pub(crate) fn dead_bytes(&self) -> u64 {
        let (levels, estimates) = (Arc::clone(&self.view().levels), self.estimates.lock());
        let ids = levels.all().map(|(_, meta)| meta.id);
        let tables = ids.filter_map(|id| estimates.tables.get(&id));
        let in_tables = tables.map(|table| table.deleted + table.overwritten + table.tombstones);
        let in_values = levels.values().values().map(|file| file.garbage());
        in_tables.chain(in_values).sum()
    }

    /// Refreshes some estimates. Returns the unscheduled SSTables that are worth compacting, if their reclaimable bytes
    /// together also justify a flush.
    pub(crate) async fn refresh_estimates(&self) -> Result<Vec<u64>> {
        let seq = self.visible_seq();
        let is_idle = std::mem::replace(&mut self.estimates.lock().seq, seq) == seq;
        let (mut budget, min_age) = match is_idle {
            true => (128_u64, Duration::from_secs(4)),
            false => (16, Duration::from_secs(20)),
        };
        for meta in self.stale_tables(min_age) {
            self.context.check_running()?;
            let Some(estimate) = self.estimate(&meta).await else {
                continue;
            };
            self.estimates.lock().tables.insert(meta.id, estimate);
            // A sample that finds dead records uses none of the budget: its cost is proportional to the deleted data.
            if estimate.reclaimable_bytes(is_idle) == 0 {
                let scan_cost = values_bytes(&meta).map_or(0, |_| meta.bytes / BYTES_PER_COST_UNIT);
                budget = budget.saturating_sub(1 + scan_cost);
            }
            if budget == 0 {
                break;
            }
            self.context.runtime.breathe().await;
        }
        Ok(self.tables_to_compact(is_idle))
    }

    /// Returns the SSTables whose estimates are stale, oldest first.
    fn stale_tables(&self, min_age: Duration) -> Vec<Arc<TableMeta>> {
        let now = self.context.runtime.monotonic();
        let (seq, view) = (self.visible_seq(), self.view());
        let estimates = &self.estimates.lock().tables;
        let is_stale = |old: &Estimate| old.seq < seq && now >= old.time + min_age;
        let all = view.levels.all().map(|(_, meta)| meta);
        let stale = all.filter(|meta| estimates.get(&meta.id).is_none_or(is_stale));
        let mut stale: Vec<_> = stale.cloned().collect();
        // New SSTables must not starve the others while compactions keep replacing them.
        let default_time = now.saturating_sub(2 * min_age);
        let time_of = |id| estimates.get(&id).map_or(default_time, |old| old.time);
        sort_cold_by_key(&mut stale, |meta| (time_of(meta.id), meta.id));
        stale
    }

    fn tables_to_compact(&self, is_idle: bool) -> Vec<u64> {
        let ids = self.view().levels.all().map(|(_, meta)| meta.id).collect();
        let present = SortedSet::from_vec(ids);
        let scheduled = self.compactions.retain_scheduled(&present);
        let tables = &mut self.estimates.lock().tables;
        tables.retain(|id, _| present.contains(id));
        let memtable_bytes = self.context.budget.memtable_bytes() as u64;
        let total: u64 = tables.values().map(|table| table.total).sum();
        let min_gain = if is_idle {
            memtable_bytes.min(total.max(4 << 20)) / 4
        } else {
            memtable_bytes
        };
        let gains = || {
            tables
                .iter()
                .map(|(&id, table)| (id, table.reclaimable_bytes(is_idle)))
        };
        let dead = || gains().filter(|(id, gain)| *gain > 0 && !scheduled.contains(id));
        match dead().map(|(_, gain)| gain).sum::<u64>() >= min_gain {
            true => dead().map(|(id, _)| id).collect(),
            false => Vec::new(),
        }
    }

    /// Samples an SSTable. Returns `None` if it no longer exists.
    async fn estimate(&self, meta: &TableMeta) -> Option<Estimate> {
        let table = self.view().tables.get(meta.id).ok()?.clone();
        let (seq, values_bytes) = (self.visible_seq(), values_bytes(meta));
        let samples = table.sample(SAMPLES_PER_TABLE, values_bytes, Random::new(meta.id).next());
        let mut results = Vec::new();
        // Ignore errors: reads and compactions report a corrupt SSTable, and it must not prevent sampling the others.
        for sample in samples.await.unwrap_or_default() {
            let liveness = self.liveness(meta.id, &sample).await;
            results.push(liveness.unwrap_or(Liveness::Live));
        }
        let total = meta.bytes + values_bytes.unwrap_or(0);
        let bytes = |kind| {
            total * results.iter().filter(|&&other| other == kind).count() as u64
                / results.len().max(1) as u64
        };
        Some(Estimate {
            total,
            deleted: bytes(Liveness::Deleted),
            overwritten: bytes(Liveness::Overwritten),
            tombstones: bytes(Liveness::Tombstone),
            time: self.context.runtime.monotonic(),
            seq,
        })
    }
}
