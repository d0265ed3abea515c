//! The reasons for which a command aborts before completion.
//!
//! Commands never block. A command aborts on a cache miss: its host loads the record from disk, and runs the command again
//! from the start.

use bytes::Bytes;

use crate::{Error, ErrorKind};

/// The reason why a command aborted.
#[derive(Debug)]
pub enum Abort {
    /// The command needs records that must be loaded first.
    CacheMiss(Box<CacheMiss>),
    /// Keys that were written without a lookup must be counted first.
    Uncounted,
    /// The command exceeded its memory quota. Its whole transaction or script is rolled back and rejected.
    OverQuota,
    /// The store reported an error.
    Failed(Error),
}

impl Abort {
    /// Converts an abort that the host cannot resolve into an error.
    pub fn into_error(self) -> Error {
        match self {
            Self::Failed(error) => error,
            _ => Error::new(
                ErrorKind::Invalid,
                "running a command",
                "per-command memory limit exceeded; raise maxmemory",
            ),
        }
    }
}

impl From<Error> for Abort {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

/// The records that a command needs but that are not in memory.
#[derive(Debug)]
pub struct CacheMiss {
    /// The records' internal keys.
    pub keys: Vec<Bytes>,
    /// Whether the values must be loaded too, even if they are separated.
    pub with_value: bool,
}
