//! Determines which commands are rejected while the storage is full and only deletes can free space.

use crate::command::{Command, Flag, Reply};

/// The error for a command that adds data while the storage is full.
pub const STORAGE_FULL: Reply = Reply::error(
    "READONLY out of disk space or storage quota; nothing was written; delete some keys and writes resume automatically",
);

impl Command {
    /// Whether the command may need more space than it frees. False for a script, as each command that it calls is checked.
    ///
    /// This covers the commands that Redis rejects when out of memory, and those that move data: on disk, the old copy
    /// remains until it is compacted.
    pub fn adds_data(&self) -> bool {
        match self.split_database().1 {
            Self::Call(call) => {
                let moves_data = matches!(
                    call.name(),
                    "move" | "smove" | "xreadgroup" | "xclaim" | "xautoclaim"
                );
                call.is_write() && (moves_data || call.has_flag(Flag::DenyOom))
            }
            Self::Exec(transaction) => transaction.commands().iter().any(Self::adds_data),
            Self::Del(_)
            | Self::FlushAll
            | Self::FlushDb
            | Self::Expire(_)
            | Self::GetEx { .. }
            | Self::Publish { .. }
            | Self::Script(_) => false,
            other => other.is_write(),
        }
    }
}
