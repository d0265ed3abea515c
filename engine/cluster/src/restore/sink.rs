//! The destination of a load.

use bytes::Bytes;
use trilith_redis::Mode;
use trilith_redis::archive::rdb::Piece;
use trilith_redis::command::{Command, Reply};
use trilith_store::{MaybeSend, Result};

/// Receives commands in the order in which they took effect.
///
/// Deadlines are absolute, so no effect depends on when a command runs. Each command must run exactly once: a repeated
/// RPUSH adds its elements again.
pub trait Sink: MaybeSend {
    /// Runs commands in order and returns a reply for each.
    ///
    /// # Errors
    /// An error aborts the whole load. A failure of a single command is returned as an error reply instead.
    fn run(&mut self, batch: Vec<Command>) -> impl Future<Output = Result<Vec<Reply>>> + MaybeSend;

    /// Returns the bulk interface for RDB values. An empty store offers this interface until it runs its first command.
    fn bulk(&mut self) -> Option<&mut dyn BulkSink> {
        None
    }

    /// Whether the sink is known to be a single node, which can rename keys across slots.
    fn is_single_node(&self) -> bool {
        false
    }

    /// Whether the sink, like Redis, can mark a stream entry as pending only while the entry exists. For such a sink,
    /// deleted entries that are still pending are loaded as temporary placeholders.
    fn needs_pending_entry_placeholders(&self) -> bool {
        false
    }

    /// Returns the mode, which determines the keys that one command may combine. The default is safe for any sink.
    fn mode(&self) -> Mode {
        Mode::Cluster
    }
}

/// Receives whole values instead of commands. Each key is a database number and a name.
pub trait BulkSink: MaybeSend {
    /// Sets a key to a string.
    fn put_string(&mut self, key: (u8, &[u8]), value: &[u8], deadline_ms: u64) -> Result<()>;

    /// Adds the next part of a long string.
    fn add_string_part(&mut self, key: (u8, &Bytes), part: Bytes) -> Result<()>;

    /// Adds the next batch of a collection's elements.
    fn add_piece(&mut self, key: (u8, &Bytes), piece: Piece) -> Result<()>;

    /// Completes the current long string or collection.
    fn end_value(&mut self, key: (u8, &Bytes), deadline_ms: u64) -> Result<()>;

    /// Whether the buffers are full. Calling [`Sink::run`] with an empty batch flushes them.
    fn is_full(&self) -> bool;
}
