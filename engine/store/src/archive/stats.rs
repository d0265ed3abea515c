//! Numbers about the archive.

use crate::Error;

/// The archive's state, as INFO reports it.
#[derive(Clone, Debug, Default)]
pub struct ArchiveStats {
    /// The AOF.
    pub aof: AofStats,
    /// Snapshots.
    pub rdb: RdbStats,
    /// Whether an operation on an AOF or RDB file has exceeded the stall timeout and is still pending.
    pub is_stalled: bool,
}

/// The AOF's state.
#[derive(Clone, Debug, Default)]
pub struct AofStats {
    /// Whether the store has one.
    pub is_enabled: bool,
    /// Why nothing can be written to it at present, if nothing can.
    pub trouble: Option<Error>,
    /// The second since which changes are missing in it, until the next base is written.
    pub gap_s: Option<u64>,
    /// Bytes of its base.
    pub base_bytes: u64,
    /// Bytes of its base and of the commands since.
    pub bytes: u64,
    /// The same after the last rewrite.
    pub rewritten_bytes: u64,
    /// Bytes of replaced files that are kept.
    pub history_bytes: u64,
    /// Bytes of applied changes that are yet to be written.
    pub waiting_bytes: u64,
    /// Bytes written since the store was opened.
    pub written_bytes: u64,
    /// Rewrites of it.
    pub rewrites: JobStats,
}

/// The snapshots' state.
#[derive(Clone, Debug, Default)]
pub struct RdbStats {
    /// Keys that were set or removed since the last one.
    pub changes: u64,
    /// When the last one was complete, in seconds since the Unix epoch; when the store was opened if there is none.
    pub last_s: u64,
    /// Writing them.
    pub saves: JobStats,
}

/// The state of one kind of background job.
#[derive(Clone, Debug, Default)]
pub struct JobStats {
    /// How long the present one has been running, in milliseconds.
    pub running_ms: Option<u64>,
    /// It will begin when another job has ended.
    pub is_scheduled: bool,
    /// Keys written by the present one.
    pub keys: u64,
    /// Keys that it has to write.
    pub keys_total: u64,
    /// How long the last one took, in milliseconds.
    pub last_ms: Option<u64>,
    /// How often it was done.
    pub done: u64,
    /// Why the last one failed, if it did.
    pub error: Option<Error>,
    /// How often it has failed since it last succeeded.
    pub failures: u64,
}

/// How a job has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Began {
    /// It is running.
    Now,
    /// It begins when the running job has ended.
    Later,
}

/// Why a job has not begun: another one is running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Busy {
    /// A snapshot is being written.
    Saving,
    /// The AOF is being rewritten.
    Rewriting,
}
