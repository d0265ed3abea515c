//! The destination of what is read.

use trilith_redis::Mode;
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

    /// Decides which keys one command may name. The default suits any sink.
    fn mode(&self) -> Mode {
        Mode::Cluster
    }
}
