//! Begins, ends and rolls back commands, and their enclosing transactions and scripts.

use super::State;
use crate::command::entry::payload::{ApplyParams, Quota};
use crate::command::{Command, Reply, SEMANTICS_0_3, Spec};
use trilith_store::abort::Abort;
use trilith_store::ranges::Savepoint;

/// A point to which the state can be rolled back.
#[derive(Clone, Copy)]
pub(in crate::command) struct UndoPoint {
    changes: Savepoint,
    saved_bytes: usize,
    journal_bytes: u64,
    reply_bytes: u64,
    expired_keys: u64,
    expired_fields: u64,
    message_count: usize,
}

impl State<'_> {
    /// Runs a command or a transaction. If it exceeds the quota, all of it is undone and the reply is an error.
    #[inline]
    pub fn within_quota(
        &mut self,
        command: &Command,
        run: impl FnOnce(&mut Self) -> Result<Reply, Abort>,
    ) -> Result<Reply, Abort> {
        let before = self.begin_request(command);
        match run(self) {
            Err(Abort::OverQuota) => {
                self.undo(before);
                Ok(self.scope.params.quota.error_reply())
            }
            result => result,
        }
    }

    /// Begins a client's request, which is atomic: a command, transaction or script.
    #[inline]
    pub(in crate::command) fn begin_request(&mut self, command: &Command) -> UndoPoint {
        if self.meter.quota().is_some() {
            self.meter
                .raise_limit_for_arguments(match self.scope.params.semantics {
                    SEMANTICS_0_3.. => command.argument_bytes(),
                    _ => command.decompressed_argument_bytes(),
                });
        }
        self.changes.seal();
        self.begin(None)
    }

    /// Begins one command of a request.
    #[inline]
    pub(in crate::command) fn begin(&mut self, spec: Option<&'static Spec>) -> UndoPoint {
        self.spec = spec;
        UndoPoint {
            changes: self.changes.savepoint(),
            saved_bytes: self.saved_bytes,
            journal_bytes: self.journal_bytes,
            reply_bytes: self.meter.reply_bytes,
            expired_keys: self.summary.expired_keys,
            expired_fields: self.summary.expired_fields,
            message_count: self.summary.message_count,
        }
    }

    /// Ends a command, and charges for its changes and its reply.
    #[inline]
    pub(in crate::command) fn end(&mut self, reply: &Reply) -> Result<(), Abort> {
        self.release();
        self.meter.charge_reply(|| reply.logical_bytes())
    }

    /// Undoes the latest command, or the whole transaction or script.
    pub(in crate::command) fn undo(&mut self, to: UndoPoint) {
        self.changes.roll_back(to.changes);
        self.saved_bytes = to.saved_bytes;
        self.journal_bytes = to.journal_bytes;
        self.summary.expired_keys = to.expired_keys;
        self.summary.expired_fields = to.expired_fields;
        self.summary.message_count = to.message_count;
        self.meter.reply_bytes = to.reply_bytes;
        self.release();
    }

    #[inline]
    fn release(&mut self) {
        self.meter
            .release(self.changes.logical_bytes() + self.journal_bytes);
    }

    /// Releases the charge for the replies after `since`, which are no longer in memory.
    pub(in crate::command) fn release_replies(&mut self, since: UndoPoint) {
        self.meter.reply_bytes = since.reply_bytes;
    }

    /// Charges memory that the command is about to allocate and keep until it ends. Records and collection elements are
    /// charged when they are read; this is for data that a command computes from them.
    ///
    /// # Errors
    /// The command would exceed its quota.
    #[inline]
    pub fn reserve(&self, bytes: usize) -> Result<(), Abort> {
        self.meter.charge(bytes as u64)
    }

    /// The semantics, limits and quota that the command runs with.
    pub(in crate::command) fn params(&self) -> ApplyParams {
        self.scope.params
    }

    /// The memory limit of the command, transaction or script.
    pub(in crate::command) fn memory_limit(&self) -> u64 {
        self.meter.limit()
    }

    /// Raises the memory limit for a chunked string of this size, as reading an unchunked string would.
    pub(in crate::command) fn raise_limit_for_value(&self, bytes: u64) {
        self.meter.raise_limit_for_value(bytes);
    }

    /// The memory retained for the reads, writes and replies so far.
    pub fn retained_bytes(&self) -> u64 {
        self.meter.retained_bytes()
    }

    /// Checks the total size of the collections saved so far, for an entry from before semantics 4. In such an entry,
    /// exceeding the limit fails only the current command, and its transaction continues.
    pub(super) fn check_saved(
        &mut self,
        lengths: impl Iterator<Item = usize>,
    ) -> Result<(), Reply> {
        /// The charge for each record, in addition to its value.
        const RECORD_OVERHEAD_BYTES: usize = 128;
        /// The charge for a value is capped at this length.
        const MAX_CHARGED_BYTES: usize = 4096;
        let quota @ Quota::SavedBytes(max_bytes) = self.scope.params.quota else {
            return Ok(());
        };
        for len in lengths {
            self.saved_bytes += len.min(MAX_CHARGED_BYTES) + RECORD_OVERHEAD_BYTES;
        }
        match self.saved_bytes > max_bytes {
            true => Err(quota.error_reply()),
            false => Ok(()),
        }
    }
}
