//! Collects the statistics of a node's store.

use trilith_cluster::ring::driver::{Driver, StoreStats};
use trilith_redis::archive::ArchiveStats;
use trilith_store::{Runtime, Storage};

use super::{Figure, Space, Stats, Trouble, archive, describe_corruption, figures};

/// Collects the statistics that do not depend on the driver.
pub fn of_driver<S: Storage, R: Runtime>(driver: &Driver<S, R>) -> Stats {
    let driven = driver.stats();
    let mut stats = stats_of(&driven.store);
    let commands = driver.store().commands();
    (stats.expired_fields, stats.evicted) = (commands.expired_fields(), commands.evicted());
    (stats.data_bytes, stats.is_measuring) = (driver.data_bytes(), driver.is_measuring());
    stats.archive = driver.store().archiver().stats();
    stats.more.extend(archive::figures(&stats.archive));
    if let Some(trouble) = Trouble::of_node(driver) {
        stats.disk_full = trouble.full;
        stats.read_only = Some(trouble.to_string());
    }
    let corruption = driver.store().db().corruption();
    stats.corruption = describe_corruption(&corruption);
    stats.more.extend(figures! {
        /// Reads that found corrupt or missing data, including those of compactions.
        counter corrupt_reads = corruption.reads,
        /// SSTables and values files in use that are known to be corrupt. INFO persistence shows the error.
        gauge corrupt_files = corruption.files.len() as u64,
    });
    let ranges = driver.store().ranges();
    stats.space = Space::of(ranges.stored_bytes(), ranges.dead_bytes());
    stats
}

/// A store's figures.
pub(crate) fn stats_of(stats: &StoreStats) -> Stats {
    let (db, memory) = (&stats.db, &stats.db.memory);
    let chunks = memory.chunks - memory.free_chunks;
    let trouble = (db.trouble.as_ref()).map(|error| Trouble::of(error, false));
    Stats {
        keys: stats.keys,
        keys_with_deadline: stats.keys_with_deadline,
        hits: stats.hits,
        misses: stats.misses,
        expired: stats.expired,
        expired_fields: 0,
        evicted: 0,
        data_bytes: 0,
        is_measuring: false,
        memory_bytes: (chunks * memory.chunk_bytes) as u64 + db.cache.bytes,
        disk_bytes: db.stored_bytes(),
        space: Space::default(),
        disk_full: trouble.as_ref().is_some_and(|trouble| trouble.full),
        read_only: trouble.map(|trouble| trouble.to_string()),
        // The code that looks at the disk fills it in.
        warning: None,
        corruption: None,
        // Likewise the code that keeps an archive.
        archive: ArchiveStats::default(),
        more: store_figures(db),
    }
}

fn store_figures(db: &trilith_store::Stats) -> Vec<Figure> {
    let tables = db.levels.iter().map(|level| level.tables as u64).sum();
    Vec::from(figures! {
        /// Bytes appended to the WAL.
        counter log_written_bytes = db.log_bytes,
        /// Memtables flushed to SSTables.
        counter flushes = db.flushes,
        /// Bytes written by memtable flushes.
        counter flush_written_bytes = db.flush_bytes,
        /// Compactions that merged SSTables.
        counter compactions = db.compactions,
        /// Compactions that moved an SSTable to a lower level without rewriting it.
        counter compaction_moves = db.moves,
        /// Bytes read by compactions.
        counter compaction_read_bytes = db.compaction_read_bytes,
        /// Bytes written by compactions.
        counter compaction_written_bytes = db.compaction_write_bytes,
        /// Lookups that missed the in-memory records and went to the SSTables.
        counter cold_reads = db.cold_reads,
        /// Block cache hits.
        counter block_cache_hits = db.cache.hits,
        /// Block cache misses.
        counter block_cache_misses = db.cache.misses,
        /// Writes delayed by backpressure.
        counter delayed_writes = db.delayed_writes,
        /// Writes stalled until a flush or compaction made progress.
        counter stopped_writes = db.stopped_writes,
        /// Write backpressure, from 0 (none) to 100 (writes are stalled).
        gauge backpressure_percent = (db.pressure * 100.0) as u64,
        /// Size of the active memtable.
        gauge memtable_bytes = db.memtable_bytes as u64,
        /// Immutable memtables waiting to be flushed.
        gauge frozen_memtables = db.frozen_memtables as u64,
        /// WAL segments retained.
        gauge log_segments = db.segments as u64,
        /// SSTables in level 0.
        gauge l0_tables = db.levels.first().map_or(0, |level| level.tables as u64),
        /// SSTables in all levels.
        gauge tables = tables,
        /// Size of the files that store large values separately from SSTables.
        gauge values_bytes = db.values_bytes,
        /// Memory used by the block cache.
        gauge block_cache_bytes = db.cache.bytes,
        /// Keys in the most recently saved list of hot keys.
        gauge warm_restart_keys_noted = db.warm.keys_noted,
        /// Hot keys preloaded into memory since startup.
        counter warm_restart_keys_loaded = db.warm.keys_loaded,
        /// 1 while hot keys are being preloaded after a restart.
        gauge warm_restart_in_progress = db.warm.is_loading.into(),
        /// Kinds of background job, such as flush or compaction, that are currently failing.
        gauge background_errors = db.background_errors.len() as u64,
    })
}
