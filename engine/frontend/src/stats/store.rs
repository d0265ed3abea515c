//! Collects the statistics of a node's store.

use trilith_cluster::ring::driver::{Driver, StoreStats};
use trilith_store::{Runtime, Storage};

use super::{DiskUsage, Metric, Stats, StorageFailure, archive, describe_corruption, metrics};

/// Collects the statistics that the driver and its store provide, without the host's additions.
pub fn from_driver<S: Storage, R: Runtime>(driver: &Driver<S, R>) -> Stats {
    let driver_stats = driver.stats();
    let mut stats = from_store(&driver_stats.store);
    let commands = driver.store().commands();
    (stats.expired_fields, stats.evicted) = (commands.expired_fields(), commands.evicted_keys());
    (stats.data_bytes, stats.is_measuring_data_size) =
        (driver.data_bytes(), driver.is_measuring_data_size());
    stats.archive = driver.store().archiver().stats();
    stats.metrics.extend(archive::metrics(&stats.archive));
    if let Some(failure) = StorageFailure::of_node(driver) {
        stats.disk_full = failure.is_disk_full;
        stats.read_only = Some(failure.to_string());
    }
    let corruption = driver.store().db().corruption();
    stats.corruption = describe_corruption(&corruption);
    stats.metrics.extend(metrics! {
        /// Reads that found corrupt or missing data, including those of compactions.
        counter corrupt_reads = corruption.reads,
        /// SSTables and values files in use that are known to be corrupt. INFO persistence shows the error.
        gauge corrupt_files = corruption.files.len() as u64,
    });
    let ranges = driver.store().ranges();
    stats.space = DiskUsage::new(ranges.stored_bytes(), ranges.dead_bytes());
    stats
}

/// Converts a store's statistics to those of a node.
pub(crate) fn from_store(stats: &StoreStats) -> Stats {
    let (db, memory) = (&stats.db, &stats.db.memory);
    let chunks = memory.chunks - memory.free_chunks;
    let failure = (db.trouble.as_ref()).map(|error| StorageFailure::new(error, false));
    Stats {
        keys: stats.keys,
        keys_with_deadline: stats.keys_with_deadline,
        hits: stats.hits,
        misses: stats.misses,
        expired: stats.expired,
        memory_bytes: (chunks * memory.chunk_bytes) as u64 + db.cache.bytes,
        disk_bytes: db.stored_bytes(),
        disk_full: failure.as_ref().is_some_and(|failure| failure.is_disk_full),
        read_only: failure.map(|failure| failure.to_string()),
        metrics: store_metrics(db),
        // The rest is filled in by `from_driver` and by the host.
        ..Stats::default()
    }
}

fn store_metrics(db: &trilith_store::Stats) -> Vec<Metric> {
    let tables = db.levels.iter().map(|level| level.tables as u64).sum();
    Vec::from(metrics! {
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
