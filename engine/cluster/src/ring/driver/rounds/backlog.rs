//! Bounds the replies that a batch holds before its client has received any of them.
//!
//! A pipeline of a thousand reads of large values would otherwise have all of them in memory. So a batch may end early,
//! at a read that no write has overtaken. Its caller sends the replies so far, and submits the rest again.
//!
//! Replies of writes, and of reads that another node answers, arrive together once they were submitted. So only a few of
//! those that return values are submitted at first, and more at a time as their replies turn out to be short.

use crate::ring::driver::{Failure, Response};
use trilith_redis::command::{Command, Reply, ReplyQuota};

/// A batch ends early once its replies take this much memory.
const MAX_BYTES: u64 = 4 << 20;
/// How many commands with replies of unknown length are submitted together at first.
const FIRST_WINDOW: usize = 32;
/// How many are submitted together at most: short replies do not prove that the next ones are short.
const MAX_WINDOW: usize = 128;

/// The responses to a batch so far, and how its current operations map to commands.
#[derive(Default)]
pub struct Backlog {
    /// During a run, those to its operations follow, in their order.
    pub responses: Vec<Response>,
    /// Whether the caller can submit the rest of the batch again.
    is_resumable: bool,
    bytes: u64,
    /// The commands with replies of unknown length that were submitted so far, as far as they were counted.
    unknown: usize,
    /// The number of responses before the current run.
    first: usize,
    /// The number of commands in the current run. An operation with a higher index is a part of one.
    commands: usize,
    /// For each part, the index of its command.
    owners: Vec<usize>,
    /// The scattered command whose parts are being read, and the memory of their replies.
    parts: Option<(usize, ReplyQuota)>,
    /// The last command of which a write was submitted.
    last_write: usize,
    /// The first command that is left to the caller.
    end: Option<usize>,
}

impl Backlog {
    pub fn new(is_resumable: bool) -> Self {
        Self {
            is_resumable,
            ..Self::default()
        }
    }

    /// The front of `commands` that may be submitted together. `is_unknown` tells those whose replies may be long.
    pub fn window<'a>(
        &mut self,
        commands: &'a [Command],
        is_unknown: impl Fn(&Command) -> bool,
    ) -> &'a [Command] {
        if !self.is_resumable || commands.len() <= FIRST_WINDOW {
            return commands;
        }
        let fitting = MAX_BYTES * self.unknown as u64 / self.bytes.max(1);
        let end = self.unknown + fitting.clamp(FIRST_WINDOW as u64, MAX_WINDOW as u64) as usize;
        let fits = |command: &&Command| {
            let is_unknown = is_unknown(command);
            let fits = !is_unknown || self.unknown < end;
            self.unknown += usize::from(is_unknown && fits);
            fits
        };
        &commands[..commands.iter().take_while(fits).count()]
    }

    /// Begins a run of commands, whose parts belong to these of them. Until they are set, their responses are unknown.
    pub fn begin_run(&mut self, commands: usize, owners: Vec<usize>) {
        self.first = self.responses.len();
        let len = self.first + commands + owners.len();
        self.responses.resize(len, Err(Failure::Unknown));
        (self.commands, self.owners) = (commands, owners);
        (self.parts, self.last_write) = (None, 0);
    }

    /// Removes the responses to its parts, and returns them.
    pub fn take_parts(&mut self) -> Vec<Response> {
        self.responses.split_off(self.first + self.commands)
    }

    /// Removes the responses to the commands that are left to the caller.
    pub fn truncate(&mut self) {
        (self.responses).truncate(self.first + self.end.unwrap_or(self.commands));
    }

    /// Whether the batch should end before its next command.
    pub fn is_full(&self) -> bool {
        self.is_resumable && self.bytes > MAX_BYTES
    }

    /// Adds the response to the next command.
    #[inline]
    pub fn push(&mut self, response: Response) {
        self.bytes += response.as_ref().map_or(0, Reply::logical_bytes);
        self.responses.push(response);
    }

    /// Sets the response to an operation of the run.
    #[inline]
    pub fn set(&mut self, operation: usize, response: Response) {
        self.bytes += response.as_ref().map_or(0, Reply::logical_bytes);
        self.responses[self.first + operation] = response;
    }

    fn command_of(&self, operation: usize) -> usize {
        match operation.checked_sub(self.commands) {
            Some(part) => self.owners[part],
            None => operation,
        }
    }

    /// Records that a write was submitted. The batch cannot end before it any more.
    pub fn note_write(&mut self, operation: usize) {
        self.last_write = self.last_write.max(self.command_of(operation));
    }

    /// Whether an operation lies beyond the early end of the batch.
    pub fn is_left_out(&self, operation: usize) -> bool {
        self.end
            .is_some_and(|end| self.command_of(operation) >= end)
    }

    /// Ends the batch before this read if it is full, and returns whether the read is left out.
    pub fn ends_before(&mut self, operation: usize) -> bool {
        let command = self.command_of(operation);
        if self.is_full() && command > self.last_write {
            self.end.get_or_insert(command);
        }
        self.is_left_out(operation)
    }

    /// Checks the reply to an operation. The parts of a command share `max_bytes`; beyond them they are rejected.
    pub fn admit(&mut self, operation: usize, reply: Reply, max_bytes: u64) -> Reply {
        if operation < self.commands {
            return reply;
        }
        let command = self.command_of(operation);
        self.parts.take_if(|(owner, _)| *owner != command);
        let (_, quota) = (self.parts).get_or_insert_with(|| (command, ReplyQuota::new(max_bytes)));
        quota.charge(&reply).err().unwrap_or(reply)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_replies_widen_the_window_only_up_to_a_limit() {
        let commands = vec![Command::Get("key".into()); 1000];
        let mut backlog = Backlog::new(true);
        for expected in [FIRST_WINDOW, MAX_WINDOW, MAX_WINDOW] {
            assert_eq!(backlog.window(&commands, |_| true).len(), expected);
            backlog.push(Ok(Reply::Null));
        }
    }
}
