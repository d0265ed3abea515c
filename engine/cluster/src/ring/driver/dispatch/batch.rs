//! A client's pending commands.

use std::collections::VecDeque;
use std::pin::Pin;

use crate::ring::driver::Response;
use crate::ring::driver::route::Route;
use trilith_redis::Mode;
use trilith_redis::command::{Command, Task};

/// Commands for [`Driver::execute_prefix`](crate::ring::driver::Driver::execute_prefix), which removes completed ones.
#[derive(Default)]
pub struct CommandBatch {
    pub(super) commands: Vec<Command>,
    /// The results of the leading commands that are already ordered in the log.
    pub(super) pending_results: VecDeque<PendingResult>,
    /// The last time that the client was known to be connected; `None` if its connection is not monitored.
    pub(super) last_seen_connected_ms: Option<u64>,
    /// Whether the client disconnected during an outage.
    pub(super) is_abandoned: bool,
}

/// The result of a command that is already ordered in the log.
pub(super) enum PendingResult {
    Done(Response),
    /// A read that has pinned a snapshot at its position in the log. It runs once the response buffer has capacity for its
    /// reply.
    Read(Pin<Box<dyn Task<Response>>>),
}

impl CommandBatch {
    /// Appends a command.
    #[inline]
    pub fn push(&mut self, command: Command) {
        self.commands.push(command);
    }

    /// Whether no commands are pending.
    pub fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    /// Whether the first command is a write.
    #[inline]
    pub fn begins_with_write(&self) -> bool {
        self.commands.first().is_some_and(Command::is_write)
    }

    /// Whether any command is a write.
    #[inline]
    pub fn has_writes(&self) -> bool {
        self.commands.iter().any(Command::is_write)
    }

    /// Whether all commands are writes to the range of `next`. A read beside them would depend on their outcome.
    pub(in crate::ring::driver) fn shares_commit_with(&self, next: &Command, mode: Mode) -> bool {
        let range_of = |command| Route::of(command, mode, false).range();
        let is_on_range =
            |command| range_of(command).is_some_and(|range| Some(range) == range_of(next));
        (self.commands.iter()).all(|command| command.is_write() && is_on_range(command))
    }

    /// Returns the memory used by completed replies that are buffered until earlier commands complete.
    pub fn buffered_bytes(&self) -> usize {
        let bytes = |result: &PendingResult| match result {
            PendingResult::Done(Ok(reply)) => reply.memory_bytes(),
            _ => 0,
        };
        self.pending_results.iter().map(bytes).sum()
    }

    /// Releases the capacity beyond `len` commands.
    pub fn shrink_to(&mut self, len: usize) {
        self.commands.shrink_to(len);
        self.pending_results.shrink_to(len);
    }
}

impl FromIterator<Command> for CommandBatch {
    fn from_iter<I: IntoIterator<Item = Command>>(commands: I) -> Self {
        Self {
            commands: commands.into_iter().collect(),
            ..Self::default()
        }
    }
}
