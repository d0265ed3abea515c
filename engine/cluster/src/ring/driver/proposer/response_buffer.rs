//! Limits the memory of the replies that a batch buffers before its client receives any of them.
//!
//! A pipeline of a thousand reads of large values would otherwise hold all of them in memory. A batch may therefore end
//! early, at a read after which no write has been submitted. The caller sends the replies so far, and resubmits the rest.
//!
//! The replies of writes and of forwarded reads arrive together, and cannot be limited after submission. Writes that return
//! values and forwarded reads are therefore submitted in a window, which starts small and grows if their replies are short.

use crate::ring::driver::{Failure, Response};
use trilith_redis::command::{Command, Reply, ReplyQuota};

/// A batch ends early once its replies take this much memory.
const MAX_BUFFERED_BYTES: u64 = 4 << 20;
/// The initial number of commands with replies of unknown size that are submitted together.
const INITIAL_WINDOW: usize = 32;
/// Caps the window, because short replies do not prove that the next ones will be short.
const MAX_WINDOW: usize = 128;

/// The buffered responses of a batch, and the mapping from its current operations to its commands.
#[derive(Default)]
pub struct ResponseBuffer {
    /// The responses so far. While a command group executes, the list ends with one element for each of the group's
    /// operations, in order.
    pub responses: Vec<Response>,
    /// Whether the caller can resubmit the rest of the batch.
    is_resumable: bool,
    bytes: u64,
    /// The number of commands with replies of unknown size that `window` has counted so far.
    unknown_size_count: usize,
    /// The number of responses before the current command group.
    group_start: usize,
    /// The number of commands in the current group. Operations with higher indexes are the per-slot parts of multi-slot
    /// commands.
    group_len: usize,
    /// For each per-slot part of a multi-slot command, the index of that command.
    command_index_by_part: Vec<usize>,
    /// The multi-slot command whose parts are being read, and the quota for their replies.
    multi_slot_quota: Option<(usize, ReplyQuota)>,
    /// The index of the last command for which a write was submitted.
    last_write_index: usize,
    /// The index of the first command that the caller must resubmit.
    end: Option<usize>,
}

impl ResponseBuffer {
    pub fn new(is_resumable: bool) -> Self {
        Self {
            is_resumable,
            ..Self::default()
        }
    }

    /// Returns the prefix of `commands` that may be submitted together. `is_unsized` selects the commands whose replies may
    /// be long.
    pub fn window<'a>(
        &mut self,
        commands: &'a [Command],
        is_unsized: impl Fn(&Command) -> bool,
    ) -> &'a [Command] {
        if !self.is_resumable || commands.len() <= INITIAL_WINDOW {
            return commands;
        }
        let fitting = MAX_BUFFERED_BYTES * self.unknown_size_count as u64 / self.bytes.max(1);
        let window = fitting.clamp(INITIAL_WINDOW as u64, MAX_WINDOW as u64);
        let end = self.unknown_size_count + window as usize;
        let fits = |command: &&Command| {
            let is_unsized = is_unsized(command);
            let fits = !is_unsized || self.unknown_size_count < end;
            self.unknown_size_count += usize::from(is_unsized && fits);
            fits
        };
        &commands[..commands.iter().take_while(fits).count()]
    }

    /// Begins a group of `commands` commands that are submitted together. `owners` maps each part of a multi-slot command
    /// to that command. Responses default to `Failure::Unknown`.
    pub fn begin_group(&mut self, commands: usize, owners: Vec<usize>) {
        self.group_start = self.responses.len();
        let len = self.group_start + commands + owners.len();
        self.responses.resize(len, Err(Failure::Unknown));
        (self.group_len, self.command_index_by_part) = (commands, owners);
        (self.multi_slot_quota, self.last_write_index) = (None, 0);
    }

    /// Removes and returns the responses to the parts of the current group's multi-slot commands.
    pub fn take_per_slot_responses(&mut self) -> Vec<Response> {
        self.responses.split_off(self.group_start + self.group_len)
    }

    /// Removes the responses to the commands that the caller must resubmit.
    pub fn truncate(&mut self) {
        (self.responses).truncate(self.group_start + self.end.unwrap_or(self.group_len));
    }

    /// Whether the batch should end before its next command.
    pub fn is_full(&self) -> bool {
        self.is_resumable && self.bytes > MAX_BUFFERED_BYTES
    }

    /// Adds the response to the next command.
    #[inline]
    pub fn push(&mut self, response: Response) {
        self.bytes += response.as_ref().map_or(0, Reply::logical_bytes);
        self.responses.push(response);
    }

    /// Sets the response to an operation of the current group.
    #[inline]
    pub fn set(&mut self, operation: usize, response: Response) {
        self.bytes += response.as_ref().map_or(0, Reply::logical_bytes);
        self.responses[self.group_start + operation] = response;
    }

    fn command_of(&self, operation: usize) -> usize {
        match operation.checked_sub(self.group_len) {
            Some(part) => self.command_index_by_part[part],
            None => operation,
        }
    }

    /// Records that a write was submitted, so that the batch is not cut off before it.
    pub fn record_write(&mut self, operation: usize) {
        self.last_write_index = self.last_write_index.max(self.command_of(operation));
    }

    /// Whether the batch was cut off at or before this operation's command.
    pub fn is_past_batch_end(&self, operation: usize) -> bool {
        (self.end).is_some_and(|end| self.command_of(operation) >= end)
    }

    /// If the buffer is full, ends the batch before this read. Returns whether the read is cut off.
    pub fn end_batch_if_full(&mut self, operation: usize) -> bool {
        let command = self.command_of(operation);
        if self.is_full() && command > self.last_write_index {
            self.end.get_or_insert(command);
        }
        self.is_past_batch_end(operation)
    }

    /// Charges the reply to one part of a multi-slot command against `max_bytes`, which all its parts share. Returns the
    /// reply, or an error if the quota is exceeded.
    pub fn charge(&mut self, operation: usize, reply: Reply, max_bytes: u64) -> Reply {
        if operation < self.group_len {
            return reply;
        }
        let command = self.command_of(operation);
        self.multi_slot_quota
            .take_if(|(owner, _)| *owner != command);
        let (_, quota) =
            (self.multi_slot_quota).get_or_insert_with(|| (command, ReplyQuota::new(max_bytes)));
        quota.charge(&reply).err().unwrap_or(reply)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_replies_widen_the_window_only_up_to_a_limit() {
        let commands = vec![Command::Get("key".into()); 1000];
        let mut buffer = ResponseBuffer::new(true);
        for expected in [INITIAL_WINDOW, MAX_WINDOW, MAX_WINDOW] {
            assert_eq!(buffer.window(&commands, |_| true).len(), expected);
            buffer.push(Ok(Reply::Null));
        }
    }
}
