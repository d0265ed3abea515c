//! Numbers about a store.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use super::Db;
use super::context::Counters;
use super::layer::Layer;
use super::warm::WarmStats;
use crate::lsm::cache::BlockCacheStats;
use crate::lsm::levels::LEVELS;
use crate::memory::MemoryStats;
use crate::{Error, Runtime, Storage};

/// One level of the tree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LevelStats {
    /// Tables in it.
    pub tables: usize,
    /// Their bytes.
    pub bytes: u64,
}

/// A store's numbers at one moment. Counts are since it was opened.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    /// About how many keys there are: records in memtables and tables, less two for each tombstone. Off by
    /// the versions and tombstones that compaction has not met yet, in either direction.
    pub records_estimate: u64,
    /// The store's write counter.
    pub seq: u64,
    /// The levels of the tree, from 0 on.
    pub levels: Vec<LevelStats>,
    /// Bytes in files of large values.
    pub values_bytes: u64,
    /// Bytes in the active memtable.
    pub memtable_bytes: usize,
    /// Memtables that wait to be flushed.
    pub frozen_memtables: usize,
    /// Segments of the log that are kept.
    pub segments: usize,
    /// Bytes of keys and values that were written.
    pub user_bytes: u64,
    /// Bytes appended to the log.
    pub log_bytes: u64,
    /// Memtables flushed.
    pub flushes: u64,
    /// Bytes that flushes wrote.
    pub flush_bytes: u64,
    /// Compactions that merged.
    pub compactions: u64,
    /// Compactions that only moved a table down.
    pub moves: u64,
    /// Bytes that compactions read.
    pub compaction_read_bytes: u64,
    /// Bytes that compactions wrote.
    pub compaction_write_bytes: u64,
    /// Reads that memory could not answer.
    pub cold_reads: u64,
    /// Writes that were slowed down.
    pub delayed_writes: u64,
    /// Writes that had to wait for background work.
    pub stopped_writes: u64,
    /// Backpressure, from 0 (none) to 1 (writers are stopped).
    pub pressure: f64,
    /// The hash table and its arena.
    pub memory: MemoryStats,
    /// The block cache.
    pub cache: BlockCacheStats,
    /// What background work failed with and has not overcome, by its name.
    pub background_errors: BTreeMap<&'static str, Error>,
    /// What keeps the store from taking writes, if anything.
    pub trouble: Option<Error>,
    /// Tails that the last opening cut off.
    pub cuts: Vec<crate::log::Cut>,
    /// The recorded keys in use, and how far they have been read back into memory.
    pub warm: WarmStats,
}

impl Stats {
    /// Bytes in all tables and files of large values.
    pub fn stored_bytes(&self) -> u64 {
        self.levels.iter().map(|level| level.bytes).sum::<u64>() + self.values_bytes
    }

    /// Bytes written to tables for each byte written by the user: flushes and compactions, without the
    /// log.
    pub fn write_amplification(&self) -> f64 {
        (self.flush_bytes + self.compaction_write_bytes) as f64 / self.user_bytes.max(1) as f64
    }
}

impl Counters {
    fn fill(&self, stats: &mut Stats) {
        stats.user_bytes = self.user_bytes.load(Relaxed);
        stats.log_bytes = self.log_bytes.load(Relaxed);
        stats.flushes = self.flushes.load(Relaxed);
        stats.flush_bytes = self.flush_bytes.load(Relaxed);
        stats.compactions = self.compactions.load(Relaxed);
        stats.moves = self.moves.load(Relaxed);
        stats.compaction_read_bytes = self.compaction_read_bytes.load(Relaxed);
        stats.compaction_write_bytes = self.compaction_write_bytes.load(Relaxed);
        stats.cold_reads = self.cold_reads.sum();
        stats.delayed_writes = self.delayed_writes.load(Relaxed);
        stats.stopped_writes = self.stopped_writes.load(Relaxed);
        stats.background_errors = self.background_errors();
    }
}

impl<S: Storage, R: Runtime, L: Layer<S, R>> Db<S, R, L> {
    /// Numbers about the store.
    pub fn stats(&self) -> Stats {
        let core = self.core();
        let view = core.tree.view();
        let levels = (0..LEVELS).map(|level| LevelStats {
            tables: view.levels.tables(level).len(),
            bytes: view.levels.bytes(level),
        });
        let records = |entries: u64, deletes: u64| entries.saturating_sub(2 * deletes);
        let in_tables = view
            .levels
            .all()
            .map(|(_, meta)| records(meta.entries, meta.deletes));
        let in_memory = view.memtables().map(|memtable| memtable.entries());
        let mut stats = Stats {
            records_estimate: in_tables.sum::<u64>() + in_memory.sum::<u64>(),
            seq: core.tree.visible_seq(),
            levels: levels.collect(),
            values_bytes: view.levels.values().values().map(|file| file.bytes).sum(),
            memtable_bytes: view.active.bytes(),
            frozen_memtables: view.frozen.len(),
            segments: core.wal.lock().segments().len(),
            pressure: core.tree.pressure().get(),
            memory: core.tree.memory().stats(),
            cache: core.tree.cache().stats(),
            trouble: core.context.health.trouble(),
            cuts: core.wal.cuts(),
            warm: core.warm.stats(),
            ..Stats::default()
        };
        core.context.counters.fill(&mut stats);
        stats
    }
}
