//! The archive's options.

use std::time::Duration;

/// When the files of the AOF are synced. No client's answer waits for it: the log makes writes durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Fsync {
    /// As soon as there is anything.
    Always,
    /// Each second.
    #[default]
    EverySecond,
    /// When the host chooses to, and before the log drops the entries that are in them.
    No,
}

/// When a snapshot (RDB) is written without being requested: so long after the last one, if there have been so many
/// changes since.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SavePoint {
    /// Since the last snapshot.
    pub after: Duration,
    /// Keys set or removed since; with 0 a snapshot is written even if nothing has changed.
    pub changes: u64,
}

impl SavePoint {
    /// This often, if anything has changed.
    pub fn every(after: Duration) -> Self {
        Self { after, changes: 1 }
    }
}

/// Which files the archive consists of, and when they are written. Everything is off by default.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchiveOptions {
    /// Whether commands are appended to an AOF.
    pub aof: bool,
    /// When the AOF is synced.
    pub fsync: Fsync,
    /// The AOF is rewritten when it has grown by this many percent since the last rewrite; 0 for never.
    pub rewrite_percent: u32,
    /// A smaller AOF, in bytes, is not rewritten because it has grown.
    pub rewrite_least_bytes: u64,
    /// How long replaced files are kept, for going back in time.
    pub retain: Duration,
    /// The most bytes of them that are kept.
    pub retain_bytes: u64,
    /// How often a snapshot (RDB) is written if something has changed; `None` for only on request. An open store takes
    /// several points instead (`CONFIG SET save`).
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
