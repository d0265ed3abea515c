//! Estimates how much of each table is dead, by sampling its records.
//!
//! Counts of tombstones cannot tell: one may hide ten bytes, a large value or, as a range delete, the whole store. And
//! without further writes, no flush or compaction would ever bring them together with what they hide.
//! Exact accounting would cost every write a lookup of the old size.

use std::sync::Arc;
use std::time::Duration;

use super::Tree;
use super::read::liveness::Liveness;
use crate::Result;
use crate::lsm::levels::TableMeta;
use crate::random::Random;
use crate::sorted::{SortedMap, SortedSet, sort_cold_by_key};
use crate::{Runtime, Storage};

const SAMPLES_PER_TABLE: u64 = 32;

/// A table is compacted for its dead records from this share on.
const MIN_DEAD_PERCENT: u64 = 25;

/// Reading so much of a table in full costs as much as sampling one.
const BYTES_PER_COST: u64 = 256 << 10;

/// The estimates of the tables, by their ids.
#[derive(Default)]
pub(super) struct Estimates {
    tables: SortedMap<u64, Estimate>,
    /// The sequence number at the last survey.
    seq: u64,
}

/// The bytes of a table and of its separated values, by what has become of them.
#[derive(Clone, Copy)]
struct Estimate {
    total: u64,
    deleted: u64,
    overwritten: u64,
    tombstones: u64,
    /// When it was made, by the clock and by sequence number.
    time: Duration,
    seq: u64,
}

impl Estimate {
    /// What a compaction is worth starting for. While writes continue, ordinary ones remove overwritten records.
    fn gain(&self, is_idle: bool) -> u64 {
        let bytes = self.deleted + if is_idle { self.overwritten } else { 0 };
        if bytes * 100 >= self.total * MIN_DEAD_PERCENT {
            bytes
        } else {
            0
        }
    }
}

/// The size of a table's separated values, if they are too large a part of it to be ignored.
fn values_bytes(meta: &TableMeta) -> Option<u64> {
    Some(meta.values.iter().map(|values| values.bytes).sum())
        .filter(|&bytes| bytes > meta.bytes / 4)
}

impl<S: Storage, R: Runtime> Tree<S, R> {
    /// About how many bytes of the tables and values files no new reader can see.
    pub(crate) fn dead_bytes(&self) -> u64 {
        let (levels, estimates) = (Arc::clone(&self.view().levels), self.estimates.lock());
        let tables = levels
            .all()
            .filter_map(|(_, meta)| estimates.tables.get(&meta.id));
        let in_tables = tables.map(|table| table.deleted + table.overwritten + table.tombstones);
        in_tables
            .chain(levels.values().values().map(|file| file.garbage()))
            .sum()
    }

    /// Renews some estimates. Returns the tables that are worth a compaction and not scheduled for one, if they are enough
    /// to justify a flush too.
    pub(crate) async fn survey(&self) -> Result<Vec<u64>> {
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
            // Work that finds dead records is in proportion to what was deleted.
            if estimate.gain(is_idle) == 0 {
                budget = budget.saturating_sub(
                    1 + values_bytes(&meta).map_or(0, |_| meta.bytes / BYTES_PER_COST),
                );
            }
            if budget == 0 {
                break;
            }
            self.context.runtime.breathe().await;
        }
        Ok(self.worth_compacting(is_idle))
    }

    /// The tables whose estimates are out of date, the oldest first.
    fn stale_tables(&self, min_age: Duration) -> Vec<Arc<TableMeta>> {
        let (now, seq, view) = (
            self.context.runtime.monotonic(),
            self.visible_seq(),
            self.view(),
        );
        let estimates = &self.estimates.lock().tables;
        let is_stale = |old: &Estimate| old.seq < seq && now >= old.time + min_age;
        let all = view.levels.all().map(|(_, meta)| meta);
        let mut stale: Vec<_> = all
            .filter(|meta| estimates.get(&meta.id).is_none_or(is_stale))
            .cloned()
            .collect();
        // New tables must not crowd out the others while compactions keep replacing them.
        let unseen = now.saturating_sub(2 * min_age);
        sort_cold_by_key(&mut stale, |meta| {
            (
                estimates.get(&meta.id).map_or(unseen, |old| old.time),
                meta.id,
            )
        });
        stale
    }

    fn worth_compacting(&self, is_idle: bool) -> Vec<u64> {
        let present = SortedSet::of(self.view().levels.all().map(|(_, meta)| meta.id).collect());
        let scheduled = self.compactions.scheduled_among(&present);
        let tables = &mut self.estimates.lock().tables;
        tables.retain(|id, _| present.contains(id));
        let memtable_bytes = self.context.budget.memtable_bytes() as u64;
        let total: u64 = tables.values().map(|table| table.total).sum();
        let min_gain = if is_idle {
            memtable_bytes.min(total.max(4 << 20)) / 4
        } else {
            memtable_bytes
        };
        let dead = || {
            tables
                .iter()
                .filter(|(id, table)| table.gain(is_idle) > 0 && !scheduled.contains(id))
        };
        match dead().map(|(_, table)| table.gain(is_idle)).sum::<u64>() >= min_gain {
            true => dead().map(|(&id, _)| id).collect(),
            false => Vec::new(),
        }
    }

    /// `None` if the table is gone.
    async fn estimate(&self, meta: &TableMeta) -> Option<Estimate> {
        let table = self.view().tables.get(meta.id).ok()?.clone();
        let (seq, values_bytes) = (self.visible_seq(), values_bytes(meta));
        let mut found = Vec::new();
        // Reads and compactions report a damaged table. It must not keep the others from being surveyed.
        for sample in table
            .sample(SAMPLES_PER_TABLE, values_bytes, Random::new(meta.id).next())
            .await
            .unwrap_or_default()
        {
            found.push(
                self.liveness(meta.id, &sample)
                    .await
                    .unwrap_or(Liveness::Live),
            );
        }
        let total = meta.bytes + values_bytes.unwrap_or(0);
        let bytes = |kind| {
            total * found.iter().filter(|&&other| other == kind).count() as u64
                / found.len().max(1) as u64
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
