//! Describes the failures of a node's storage.

use serde::Serialize;
use trilith_cluster::ring::driver::Driver;
use trilith_store::db::Corruption;
use trilith_store::{Error, ErrorKind, Runtime, Storage};

/// What keeps a node from taking writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Trouble {
    /// It has to be started again; else it goes on by itself.
    pub stopped: bool,
    /// Its disk is full.
    pub full: bool,
    /// What has happened.
    pub what: String,
}

impl Trouble {
    /// The storage error that makes a node reject writes, if any.
    pub fn of_node<S: Storage, R: Runtime>(driver: &Driver<S, R>) -> Option<Self> {
        let failure = driver.failure();
        let stopped = failure.is_some();
        let error = failure.or_else(|| driver.transient_error());
        error.map(|error| Trouble::of(&error, stopped))
    }

    /// An error of a store's, of which its node has stopped or has not.
    pub fn of(error: &Error, stopped: bool) -> Self {
        Self {
            stopped,
            full: error.kind() == ErrorKind::Full,
            what: brief(error),
        }
    }
}

/// What has happened, and what to do about it.
impl std::fmt::Display for Trouble {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let remedy = match (self.stopped, self.full) {
            (true, _) => "check its disk, then restart it",
            (false, true) => "free some space, and writes resume automatically",
            (false, false) => "writes resume automatically once this is fixed",
        };
        write!(f, "{}; {remedy}", self.what)
    }
}

/// Whether a node's disk may keep it from applying what other nodes write.
pub fn may_miss_changes<S: Storage, R: Runtime>(driver: &Driver<S, R>) -> bool {
    Trouble::of_node(driver).is_some() || driver.stall().is_some()
}

/// A storage error, for a message that gives its own advice on a full disk. Which write found the disk full is of no
/// use to the reader.
pub fn brief(error: &Error) -> String {
    match error.kind() {
        ErrorKind::Full => error.detail().replace("; free disk space or inodes", ""),
        _ => error.to_string(),
    }
}

/// The first corruption in the files that a node uses, and what to do about it.
pub fn describe_corruption(corruption: &Corruption) -> Option<String> {
    let first = corruption.files.first()?;
    Some(format!(
        "stored data is corrupt ({first}); in a multi-node cluster, replace this node; on a single node, restart it \
         with --recover-from-archive=verify"
    ))
}
