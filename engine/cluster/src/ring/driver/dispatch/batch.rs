//! A client's commands that are yet to be answered.

use std::collections::VecDeque;
use std::pin::Pin;

use crate::ring::driver::Response;
use trilith_redis::command::{Command, Task};

/// Commands for [`Driver::execute_some`](crate::ring::driver::Driver::execute_some), which removes those that it answers.
#[derive(Default)]
pub struct Batch {
    pub(super) commands: Vec<Command>,
    /// The first commands, if they have their position in the log already.
    pub(super) executed: VecDeque<Executed>,
    /// The last time at which the client was known to be connected, if it is watched.
    pub(super) connected_ms: Option<u64>,
    /// The client hung up during an outage.
    pub(super) is_abandoned: bool,
}

/// A command that has its position in the log.
pub(super) enum Executed {
    Done(Response),
    /// A read that has pinned its state. It runs once there is room for its reply.
    Read(Pin<Box<dyn Task<Response>>>),
}

impl Batch {
    /// Adds a command at the end.
    #[inline]
    pub fn push(&mut self, command: Command) {
        self.commands.push(command);
    }

    /// Whether all commands have been answered.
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

    /// The memory of the replies that are known, and wait for those of earlier commands.
    pub fn held_bytes(&self) -> usize {
        let bytes = |executed: &Executed| match executed {
            Executed::Done(Ok(reply)) => reply.held_bytes(),
            _ => 0,
        };
        self.executed.iter().map(bytes).sum()
    }

    /// Frees the memory for more than `len` commands.
    pub fn shrink_to(&mut self, len: usize) {
        self.commands.shrink_to(len);
        self.executed.shrink_to(len);
    }
}

impl FromIterator<Command> for Batch {
    fn from_iter<I: IntoIterator<Item = Command>>(commands: I) -> Self {
        Self {
            commands: commands.into_iter().collect(),
            ..Self::default()
        }
    }
}
