//! Store statistics.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

use super::layer::Layer;
use super::warm_restart::WarmRestartStats;
use super::{Corruption, Db};
use crate::lsm::cache::BlockCacheStats;
use crate::lsm::levels::LEVELS;
use crate::memory::MemoryStats;
use crate::{Error, Runtime, Storage};

/// Statistics for one level of the LSM tree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LevelStats {
    /// Number of SSTables.
    pub tables: usize,
    /// Total size of the SSTables, in bytes.
    pub bytes: u64,
}

/// Statistics returned by [`Db::stats`]. Counters start at zero when the store is opened.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    /// Estimated number of keys: all records, minus two for each tombstone in an SSTable. It can be too high or too
    /// low until compaction has removed old versions and tombstones.
    pub records_estimate: u64,
    /// Sequence number of the latest visible write.
    pub seq: u64,
    /// Number and size of the SSTables in each level, starting at level 0.
    pub levels: Vec<LevelStats>,
    /// Total size of the values files, which hold large values, in bytes.
    pub values_bytes: u64,
    /// Size of the active memtable, in bytes.
    pub memtable_bytes: usize,
    /// Number of immutable memtables waiting to be flushed.
    pub frozen_memtables: usize,
    /// Number of live WAL segments.
    pub segments: usize,
    /// Bytes of keys and values written by the application.
    pub user_bytes: u64,
    /// Bytes appended to the WAL.
    pub log_bytes: u64,
    /// Number of completed flushes.
    pub flushes: u64,
    /// Bytes written by flushes.
    pub flush_bytes: u64,
    /// Number of compactions that merged SSTables.
    pub compactions: u64,
    /// Number of compactions that moved SSTables to a lower level without rewriting them.
    pub moves: u64,
    /// Bytes read by compactions.
    pub compaction_read_bytes: u64,
    /// Bytes written by compactions.
    pub compaction_write_bytes: u64,
    /// Number of reads that missed the hash table.
    pub cold_reads: u64,
    /// Number of writes delayed by backpressure.
    pub delayed_writes: u64,
    /// Number of write stalls, in which a write had to wait for a flush or compaction.
    pub stopped_writes: u64,
    /// Current backpressure, from 0 (none) to 1 (writes are stalled).
    pub pressure: f64,
    /// Statistics for the hash table and the memory that holds its records.
    pub memory: MemoryStats,
    /// Statistics for the block cache.
    pub cache: BlockCacheStats,
    /// The latest error of each background task that is currently failing, keyed by task: `flush`, `compaction` or
    /// `apply`.
    pub background_errors: BTreeMap<&'static str, Error>,
    /// The reason why the store is rejecting some or all writes, if it is.
    pub trouble: Option<Error>,
    /// Torn WAL tails that were truncated when the store was opened.
    pub cuts: Vec<crate::log::TornTail>,
    /// Progress of saving and loading hot keys.
    pub warm: WarmRestartStats,
}

impl Stats {
    /// Returns the total size of the SSTables and values files, in bytes. The WAL is not included.
    pub fn stored_bytes(&self) -> u64 {
        self.levels.iter().map(|level| level.bytes).sum::<u64>() + self.values_bytes
    }

    /// Returns the bytes written by flushes and compactions per byte written by the application. The WAL is not
    /// included.
    pub fn write_amplification(&self) -> f64 {
        (self.flush_bytes + self.compaction_write_bytes) as f64 / self.user_bytes.max(1) as f64
    }
}

impl<S: Storage, R: Runtime, L: Layer<S, R>> Db<S, R, L> {
    /// Returns the corruption that reads and compactions have found so far. [`Db::verify`] checks all data.
    pub fn corruption(&self) -> Corruption {
        self.core().tree.corruption()
    }

    /// Returns the store's current statistics.
    pub fn stats(&self) -> Stats {
        let core = self.core();
        let view = core.tree.view();
        let levels = (0..LEVELS).map(|level| LevelStats {
            tables: view.levels.tables(level).len(),
            bytes: view.levels.bytes(level),
        });
        let tables = view.levels.all().map(|(_, meta)| meta);
        let in_tables = tables.map(|meta| meta.entries.saturating_sub(2 * meta.deletes));
        let in_memory = view.memtables().map(|memtable| memtable.entries());
        let counters = &core.context.counters;
        let segments = core.wal.lock().segments().len();
        Stats {
            records_estimate: in_tables.sum::<u64>() + in_memory.sum::<u64>(),
            seq: core.tree.visible_seq(),
            levels: levels.collect(),
            values_bytes: view.levels.values().values().map(|file| file.bytes).sum(),
            memtable_bytes: view.active.bytes(),
            frozen_memtables: view.frozen.len(),
            segments,
            pressure: core.tree.pressure().get(),
            memory: core.tree.memory().stats(),
            cache: core.tree.cache().stats(),
            trouble: core.context.health.write_error(),
            cuts: core.wal.truncations(),
            warm: core.warm_restart.stats(),
            user_bytes: counters.user_bytes.load(Relaxed),
            log_bytes: counters.log_bytes.load(Relaxed),
            flushes: counters.flushes.load(Relaxed),
            flush_bytes: counters.flush_bytes.load(Relaxed),
            compactions: counters.compactions.load(Relaxed),
            moves: counters.moves.load(Relaxed),
            compaction_read_bytes: counters.compaction_read_bytes.load(Relaxed),
            compaction_write_bytes: counters.compaction_write_bytes.load(Relaxed),
            cold_reads: counters.cold_reads.sum(),
            delayed_writes: counters.delayed_writes.load(Relaxed),
            stopped_writes: counters.stopped_writes.load(Relaxed),
            background_errors: counters.background_errors(),
        }
    }
}
