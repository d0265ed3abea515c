//! The interface that a store implements to be benchmarked.

use std::path::Path;

/// When a write counts as done.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub enum Sync {
    /// Fsync before returning; survives power loss.
    Always,
    /// Write to the operating system before returning; survives a process crash.
    Written,
    /// Buffer in the process; a crash can lose recent writes.
    No,
}

/// Options for opening a target, the same for every store in a run.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct TargetOptions {
    /// The durability of each write.
    pub sync: Sync,
    /// The total memory budget for caches, memtables, filters and indexes.
    pub memory_bytes: u64,
    /// Whether to count WAL and SSTable bytes separately, even if that slows the store down.
    pub detailed_statistics: bool,
    /// A rate limit on background writes, for provoking stalls.
    pub compaction_bytes_per_second: Option<u64>,
}

/// Bytes written since the target was opened, by purpose.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct WriteStats {
    /// Bytes written to the WAL.
    pub log_bytes: u64,
    /// Bytes written to SSTables by flushes and compactions.
    pub table_bytes: u64,
}

/// A store being benchmarked. All threads share one instance.
pub trait Target: Send + std::marker::Sync {
    /// The store's name in reports.
    fn name(&self) -> &str;

    /// Writes a key, with the durability given by [`TargetOptions::sync`].
    fn put(&self, key: &[u8], value: &[u8]) -> Result<(), String>;

    /// Calls `visit` with the key's value, without copying it if the store allows. Returns whether the key exists.
    fn get(&self, key: &[u8], visit: &mut dyn FnMut(&[u8])) -> Result<bool, String>;

    /// Deletes a key, which need not exist.
    fn delete(&self, key: &[u8]) -> Result<(), String>;

    /// Visits up to `limit` pairs in key order, starting at `from`, and returns their number.
    fn scan(
        &self,
        from: Option<&[u8]>,
        limit: u64,
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<u64, String>;

    /// Flushes the memtables, and waits until all background work has finished.
    fn quiesce(&self) -> Result<(), String>;

    /// Bytes written by purpose, if the store counts them.
    fn write_stats(&self) -> Option<WriteStats> {
        None
    }
}

/// A function that opens a store in a directory, creating the directory if necessary.
pub type OpenFn<'a> = dyn Fn(&Path, &TargetOptions) -> Result<Box<dyn Target>, String> + 'a;
