//! Options for opening a store, and the memory budget derived from them.

use std::time::Duration;

use crate::archive::ArchiveOptions;
use crate::lsm::compaction::CompactionOptions;

/// When the write-ahead log (WAL) is synced to disk.
///
/// In every mode a write is handed to the storage before it is acknowledged, so it survives a crash of the process.
/// The modes differ in what survives a power failure or an operating system crash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Sync {
    /// Sync before acknowledging each write. No acknowledged write is lost. Concurrent writes share one sync.
    Always,
    /// Sync once per second. About the last second of writes can be lost. This is the default.
    #[default]
    EverySecond,
    /// Leave syncing to the operating system. The WAL is still synced when a memtable is flushed, when a segment is
    /// full, and by [`Db::sync`](crate::Db::sync) and [`Db::close`](crate::Db::close).
    No,
}

/// Options for opening a store.
///
/// Options are not persisted, and can differ each time a store is opened.
///
/// # Examples
///
/// ```
/// # use trilith_store as trilith;
/// use trilith::{Options, Sync};
/// let options = Options { sync: Sync::Always, memory_bytes: 64 << 20, ..Options::default() };
/// # let _ = options;
/// ```
#[derive(Clone, Debug)]
pub struct Options {
    /// When the WAL is synced. Default: [`Sync::EverySecond`].
    pub sync: Sync,
    /// Memory budget in bytes, shared by the hash table, memtables, block cache, filters, indexes and WAL buffers.
    /// Values below 1 MiB are treated as 1 MiB. Default: 256 MiB.
    pub memory_bytes: usize,
    /// Size in bytes at which a memtable is flushed. It is capped at about 11% of the memory budget. Default: `None`,
    /// which means 64 MiB or that cap, whichever is smaller.
    pub memtable_bytes: Option<usize>,
    /// Values of at least this many bytes are stored separately from their keys, in values files, so that compaction
    /// does not rewrite them. The threshold is capped at 512 KiB, or less with a small memory budget. Default: 4096.
    pub large_value_bytes: usize,
    /// Target size of a WAL segment, in bytes. Default: 64 MiB.
    pub segment_bytes: u64,
    /// Compaction tuning. Its type is not part of the stable API. Default: `None`, which derives SSTable and level
    /// sizes from the memtable size.
    pub compaction: Option<CompactionOptions>,
    /// Rate limit for compaction writes, in bytes per second. Default: `None`, no limit.
    pub compaction_bytes_per_second: Option<u64>,
    /// Whether to compress blocks with LZ4. Blocks that compress poorly are stored uncompressed. Default: `true`.
    pub compress: bool,
    /// AOF and RDB settings of a server node. An embedded store ignores them.
    pub archive: ArchiveOptions,
    /// How often to save the list of hot keys, which are loaded back into memory when the store is reopened. The list
    /// is saved only if it has changed, and also on close. Default: `None`, which disables saving and loading.
    pub warm_restart_every: Option<Duration>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            sync: Sync::default(),
            memory_bytes: 256 << 20,
            memtable_bytes: None,
            large_value_bytes: 4096,
            segment_bytes: 64 << 20,
            compaction: None,
            compaction_bytes_per_second: None,
            compress: true,
            archive: ArchiveOptions::default(),
            warm_restart_every: None,
        }
    }
}

/// The division of the memory budget among components.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Budget {
    /// The size of the hash table's buckets.
    pub table_bytes: usize,
    /// The arena's size. It holds the memtables' records, and caches flushed and read records.
    pub arena_bytes: usize,
    /// The capacity of the block cache, including filters and indexes.
    pub cache_bytes: usize,
    /// The size at which a memtable is frozen.
    pub memtable_bytes: usize,
    /// The limit on entries that are appended to the WAL but not yet applied.
    pub pending_bytes: usize,
}

impl Options {
    /// Returns the compaction options. A storage that `keeps_reserve` may lack space for compactions that are large
    /// relative to its memtables, so it gets no minimum sizes.
    pub(super) fn compaction(&self, keeps_reserve: bool) -> CompactionOptions {
        let derived = CompactionOptions::for_memtables_of(self.budget().memtable_bytes as u64);
        match &self.compaction {
            Some(configured) => configured.clone(),
            None if keeps_reserve || self.memtable_bytes.is_some() => derived,
            None => derived.with_min_sizes(),
        }
    }

    /// Divides the memory budget. Each memtable gets at most a fifth of the arena, so that one active memtable, two frozen
    /// ones and the pending entries leave space for cached records.
    pub(crate) fn budget(&self) -> Budget {
        let total = self.memory_bytes.max(1 << 20);
        let arena_bytes = total / 16 * 9;
        self.budget_from(arena_bytes / 8, arena_bytes, total / 16 * 5)
    }

    /// Derives a budget from the sizes of the hash table, arena and block cache.
    pub(crate) fn budget_from(
        &self,
        table_bytes: usize,
        arena_bytes: usize,
        cache_bytes: usize,
    ) -> Budget {
        let memtable_bytes = self.memtable_bytes.unwrap_or(64 << 20);
        Budget {
            table_bytes,
            arena_bytes,
            cache_bytes,
            memtable_bytes: memtable_bytes.min(arena_bytes / 5).max(4096),
            pending_bytes: (arena_bytes / 16).max(64 << 10),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_budget_makes_tiny_tables_only_under_a_quota() {
        let options = |memory_bytes| Options {
            memory_bytes,
            ..Options::default()
        };
        let (small, large) = (options(1 << 20), options(1 << 30));
        assert_eq!(small.compaction(false).table_bytes, 1 << 20);
        assert!(small.compaction(true).table_bytes < 64 << 10);
        assert_eq!(large.compaction(false), large.compaction(true));
    }
}
