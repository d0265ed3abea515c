//! Why a command stopped before its end.
//!
//! Commands never wait. A record that only the disk has halts the command: its host loads the record and runs the
//! command again from the start.

use bytes::Bytes;

use crate::{Error, ErrorKind};

/// Why something could not run to its end.
#[derive(Debug)]
pub enum Halt {
    /// This has to be loaded first.
    Cold(Box<Cold>),
    /// Keys that were written without a look-up have to be counted first.
    Uncounted,
    /// It needs more memory than it may take. Its whole transaction or script is undone and refused.
    OverQuota,
    /// The store cannot go on.
    Failed(Error),
}

impl Halt {
    /// The error for a halt that its host cannot resolve.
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

impl From<Error> for Halt {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

/// Records that are not in memory.
#[derive(Debug)]
pub struct Cold {
    /// Their internal keys.
    pub keys: Vec<Bytes>,
    /// Whether their values are wanted, even if those are separated.
    pub with_value: bool,
}
