//! The archive's options.

use std::time::Duration;

/// The fsync policy of the AOF. Replies never wait for it, because the WAL makes writes durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Fsync {
    /// As soon as there is new data.
    Always,
    /// Once per second.
    #[default]
    EverySecond,
    /// When the host chooses to, and before the WAL drops the corresponding entries.
    No,
}

/// A condition for an automatic RDB snapshot: a minimum time and a minimum number of changes since the last one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SavePoint {
    /// The minimum time since the last snapshot.
    pub min_interval: Duration,
    /// The minimum number of keys set or removed since the last snapshot. With 0, a snapshot is written even without
    /// changes.
    pub changes: u64,
}

impl SavePoint {
    /// Creates a save point that triggers at this interval if anything has changed.
    pub fn every(min_interval: Duration) -> Self {
        Self {
            min_interval,
            changes: 1,
        }
    }
}

/// The settings of the AOF and of RDB snapshots. Both are disabled by default.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchiveOptions {
    /// Whether commands are appended to an AOF.
    pub aof: bool,
    /// The fsync policy of the AOF.
    pub fsync: Fsync,
    /// The growth since the last rewrite, in percent, that triggers an AOF rewrite; 0 disables automatic rewrites.
    pub rewrite_percent: u32,
    /// The minimum size of the AOF for a rewrite triggered by growth.
    pub rewrite_least_bytes: u64,
    /// The retention period of replaced files, for point-in-time recovery.
    pub retain: Duration,
    /// The maximum total size of the retained files.
    pub retain_bytes: u64,
    /// The interval between RDB snapshots, if anything has changed; `None` for snapshots only on request. An open store
    /// accepts several save points instead (`CONFIG SET save`).
    pub save_every: Option<Duration>,
    /// How long an operation on an archive file may take before the store continues without it; `None` for no limit.
    pub stall_timeout: Option<Duration>,
}

impl Default for ArchiveOptions {
    fn default() -> Self {
        Self {
            aof: false,
            fsync: Fsync::default(),
            rewrite_percent: 100,
            rewrite_least_bytes: 64 << 20,
            retain: Duration::from_secs(24 * 3600),
            retain_bytes: 1 << 30,
            save_every: None,
            stall_timeout: None,
        }
    }
}
