//! The statistics of a node, for INFO and the metrics.

use trilith::archive::ArchiveStats;

/// Figures of a store.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    /// How many keys there are.
    pub keys: u64,
    /// How many of them expire.
    pub keys_with_deadline: u64,
    /// Reads that found their key.
    pub hits: u64,
    /// Reads that found no key.
    pub misses: u64,
    /// Keys removed because their time had come.
    pub expired: u64,
    /// Memory that the store has taken from its budget.
    pub memory_bytes: u64,
    /// Bytes on disk.
    pub disk_bytes: u64,
    /// Why the store takes no writes, if it takes none.
    pub read_only: Option<String>,
    /// There is no room for writes.
    pub disk_full: bool,
    /// What an operator should see to before writes are refused.
    pub warning: Option<String>,
    /// How the archive stands.
    pub archive: ArchiveStats,
    /// Everything else that is worth watching: in INFO under `Store`, and among the metrics.
    pub more: Vec<Figure>,
}

/// One more figure of a store.
#[derive(Clone, Debug)]
pub struct Figure {
    /// Its name as a metric has it, unit last, without a prefix: `compaction_written_bytes`.
    pub name: &'static str,
    /// What it says, in a few words.
    pub help: &'static str,
    /// Whether it only ever grows.
    pub is_counter: bool,
    /// Its value.
    pub value: u64,
}
