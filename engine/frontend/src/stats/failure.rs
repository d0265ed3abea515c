//! Describes the failures of a node's storage.

use serde::Serialize;
use trilith_cluster::ring::driver::Driver;
use trilith_store::db::Corruption;
use trilith_store::{Error, ErrorKind, Runtime, Storage};

/// A storage failure that keeps a node from accepting writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct StorageFailure {
    /// Whether the node has stopped and must be restarted; otherwise it recovers automatically.
    #[serde(rename = "stopped")]
    pub is_stopped: bool,
    /// Whether the disk is full.
    #[serde(rename = "full")]
    pub is_disk_full: bool,
    /// The error message.
    #[serde(rename = "what")]
    pub message: String,
}

impl StorageFailure {
    /// The storage error that makes a node reject writes, if any.
    pub fn of_node<S: Storage, R: Runtime>(driver: &Driver<S, R>) -> Option<Self> {
        let failure = driver.failure();
        let stopped = failure.is_some();
        let error = failure.or_else(|| driver.transient_error());
        error.map(|error| StorageFailure::new(&error, stopped))
    }

    /// Describes a store's error. `is_stopped` is whether the node has stopped because of it.
    pub fn new(error: &Error, is_stopped: bool) -> Self {
        Self {
            is_stopped,
            is_disk_full: error.kind() == ErrorKind::Full,
            message: brief_message(error),
        }
    }
}

/// Formats the error and its remedy.
impl std::fmt::Display for StorageFailure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let remedy = match (self.is_stopped, self.is_disk_full) {
            (true, _) => "check its disk, then restart it",
            (false, true) => "free some space, and writes resume automatically",
            (false, false) => "writes resume automatically once this is fixed",
        };
        write!(f, "{}; {remedy}", self.message)
    }
}

/// Whether a failed or stalled disk may keep the node from applying other nodes' writes.
pub fn may_miss_changes<S: Storage, R: Runtime>(driver: &Driver<S, R>) -> bool {
    StorageFailure::of_node(driver).is_some() || driver.stall_error().is_some()
}

/// Formats a storage error briefly, for a caller that adds its own advice on a full disk. The failed operation is omitted,
/// because it does not help the user.
pub fn brief_message(error: &Error) -> String {
    match error.kind() {
        ErrorKind::Full => error.detail().replace("; free disk space or inodes", ""),
        _ => error.to_string(),
    }
}

/// Describes the first corruption in the files that a node uses, with the remedy.
pub fn describe_corruption(corruption: &Corruption) -> Option<String> {
    let first = corruption.files.first()?;
    Some(format!(
        "stored data is corrupt ({first}); in a multi-node cluster, replace this node; on a single node, restart it \
         with --recover-from-archive=verify"
    ))
}
