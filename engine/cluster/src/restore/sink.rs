//! The destination of what is read.

use bytes::Bytes;
use trilith_redis::Mode;
use trilith_redis::archive::rdb::Piece;
use trilith_redis::command::{Command, Reply};
use trilith_store::{MaybeSend, Result};

/// Takes commands in the order in which they took effect.
///
/// Deadlines are points in time, and no effect depends on the time at which a command is carried out. Each command is
/// to be carried out once: an RPUSH that is repeated adds its elements again.
pub trait Sink: MaybeSend {
    /// Runs commands in order and answers each.
    ///
    /// # Errors
    /// Any error ends the whole load. A command that cannot be carried out is answered with an error instead.
    fn run(&mut self, batch: Vec<Command>) -> impl Future<Output = Result<Vec<Reply>>> + MaybeSend;

    /// A faster way in for the values of a snapshot, which an empty store offers until its first command.
    fn bulk(&mut self) -> Option<&mut dyn Bulk> {
        None
    }

    /// Whether it is known to be a single node, which renames keys across slots.
    fn is_single_node(&self) -> bool {
        false
    }

    /// Whether it makes an entry of a stream pending only while that exists, as Redis does. Streams then come with
    /// [stand-ins](trilith_redis::archive::rdb::stream::StandIns).
    fn needs_stand_ins(&self) -> bool {
        false
    }

    /// Decides which keys one command may name. The default suits any sink.
    fn mode(&self) -> Mode {
        Mode::Cluster
    }
}

/// Takes whole values. Each key is a database and a name.
pub trait Bulk: MaybeSend {
    /// Sets a key to a string.
    fn put_string(&mut self, key: (u8, &[u8]), value: &[u8], deadline_ms: u64) -> Result<()>;

    /// Adds the next part of a long string.
    fn add_string_part(&mut self, key: (u8, &Bytes), part: Bytes) -> Result<()>;

    /// Adds the next piece of a collection.
    fn add_piece(&mut self, key: (u8, &Bytes), piece: Piece) -> Result<()>;

    /// Ends that string or collection.
    fn end_value(&mut self, key: (u8, &Bytes), deadline_ms: u64) -> Result<()>;

    /// Whether its buffers are full. An empty batch for [`Sink::run`] writes them out.
    fn is_full(&self) -> bool;
}
