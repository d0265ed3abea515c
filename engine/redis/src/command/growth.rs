//! Which commands are rejected while the storage is full and only deletes can free space.

use super::{Command, Flag, Reply};

/// The reply to them.
pub const STORAGE_FULL: Reply = Reply::error(
    "READONLY out of disk space or storage quota; nothing was written; delete some keys and writes resume automatically",
);

impl Command {
    /// Whether it may need more space than it frees. A script does not count, as each command that it calls is checked.
    ///
    /// These are the commands that Redis rejects when it is out of memory, and those that move data: on disk, the old copy
    /// remains until it is compacted.
    pub fn adds_data(&self) -> bool {
        match self.unwrapped().1 {
            Self::Call(call) => {
                let moves = matches!(
                    call.name(),
                    "move" | "smove" | "xreadgroup" | "xclaim" | "xautoclaim"
                );
                call.is_write() && (moves || call.is(Flag::DenyOom))
            }
            Self::Exec(transaction) => transaction.commands().iter().any(Self::adds_data),
            Self::Del(_)
            | Self::Clear
            | Self::ClearDatabase
            | Self::Expire(_)
            | Self::GetEx { .. }
            | Self::Publish { .. }
            | Self::Script(_) => false,
            other => other.is_write(),
        }
    }
}
