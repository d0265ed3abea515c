//! The keys that a run of a script reads, for a client that tracks them.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use trilith_redis::command::Command;

/// The memory limit of the keys of one run. They may have to be sent to another node, or logged with the reply.
const MAX_BYTES: usize = 1 << 20;

/// The keys of a script's read commands.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct ReadKeys {
    keys: BTreeSet<Bytes>,
    bytes: usize,
}

impl ReadKeys {
    /// Adds the keys of a command, unless it is a write.
    pub(super) fn record(&mut self, command: &Command) {
        for key in command.keys().filter(|_| !command.is_write()) {
            if self.bytes > MAX_BYTES {
                break;
            }
            if !self.keys.contains(key) {
                self.bytes += size_of::<Bytes>() + key.len();
                self.keys.insert(Bytes::copy_from_slice(key));
            }
        }
        if self.bytes > MAX_BYTES {
            self.keys.clear();
        }
    }

    /// The keys; `None` if there were too many.
    pub(super) fn keys(&self) -> Option<&BTreeSet<Bytes>> {
        (self.bytes <= MAX_BYTES).then_some(&self.keys)
    }
}
