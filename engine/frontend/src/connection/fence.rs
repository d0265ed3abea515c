//! A connection's side of RING FENCE.

use trilith_redis::command::Command;

use super::Connection;
use crate::Host;

impl<H: Host> Connection<H> {
    /// Whether the fence admits a command. PUBLISH changes no data, even where it is logged.
    #[inline]
    pub(super) fn passes_fence(&mut self, command: &Command) -> bool {
        self.is_writer
            || !command.is_write()
            || matches!(command, Command::Publish { .. })
            || self.begin_writes()
    }

    /// Registers the connection as a writer until the end of its batch. Returns `false` if the fence is up.
    pub(super) fn begin_writes(&mut self) -> bool {
        self.is_writer = self.is_writer || self.shared.fence.enter();
        self.is_writer
    }

    /// Unregisters the writer, once all writes of the connection have an outcome.
    #[inline]
    pub(super) fn end_writes(&mut self) {
        if std::mem::take(&mut self.is_writer) {
            self.shared.fence.leave();
        }
    }
}

impl<H: Host> Drop for Connection<H> {
    fn drop(&mut self) {
        self.end_writes();
    }
}
