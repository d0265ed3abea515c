//! Begins, ends and undoes commands, and the transactions and scripts around them.

use super::State;
use crate::command::payload::{Bounds, Quota};
use crate::command::{Command, Reply, SEMANTICS_0_3, Spec};
use trilith_store::abort::Abort;
use trilith_store::ranges::Savepoint;

/// A point to which the state can be undone.
#[derive(Clone, Copy)]
pub(in crate::command) struct Mark {
    changes: Savepoint,
    saved_bytes: usize,
    journal_bytes: u64,
    replies: u64,
    expired: u64,
    expired_fields: u64,
    messages: usize,
}

impl State<'_> {
    /// Runs a command or a transaction. If it exceeds the quota, all of it is undone and the reply is an error.
    #[inline]
    pub fn within_quota(
        &mut self,
        command: &Command,
        run: impl FnOnce(&mut Self) -> Result<Reply, Abort>,
    ) -> Result<Reply, Abort> {
        let before = self.begin_unit(command);
        match run(self) {
            Err(Abort::OverQuota) => {
                self.undo(before);
                Ok(self.scope.bounds.quota.refusal())
            }
            ended => ended,
        }
    }

    /// Begins a command, transaction or script that takes effect as a whole or not at all.
    #[inline]
    pub(in crate::command) fn begin_unit(&mut self, command: &Command) -> Mark {
        if self.meter.quota().is_some() {
            self.meter
                .allow_arguments(match self.scope.bounds.semantics {
                    SEMANTICS_0_3.. => command.argument_bytes(),
                    _ => command.decompressed_argument_bytes(),
                });
        }
        self.changes.seal();
        self.begin(None)
    }

    /// Begins one command of a unit.
    #[inline]
    pub(in crate::command) fn begin(&mut self, row: Option<&'static Spec>) -> Mark {
        self.row = row;
        Mark {
            changes: self.changes.savepoint(),
            saved_bytes: self.saved_bytes,
            journal_bytes: self.journal_bytes,
            replies: self.meter.replies,
            expired: self.tally.expired,
            expired_fields: self.tally.expired_fields,
            messages: self.tally.messages,
        }
    }

    /// Ends a command, and charges for its changes and its reply.
    #[inline]
    pub(in crate::command) fn end(&mut self, reply: &Reply) -> Result<(), Abort> {
        self.release();
        self.meter.settle(|| reply.logical_bytes())
    }

    /// Undoes the latest command or unit.
    pub(in crate::command) fn undo(&mut self, to: Mark) {
        self.changes.undo(to.changes);
        self.saved_bytes = to.saved_bytes;
        self.journal_bytes = to.journal_bytes;
        self.tally.expired = to.expired;
        self.tally.expired_fields = to.expired_fields;
        self.tally.messages = to.messages;
        self.meter.replies = to.replies;
        self.release();
    }

    #[inline]
    fn release(&mut self) {
        self.meter
            .release(self.changes.logical_bytes() + self.journal_bytes);
    }

    /// Stops charging for the replies since a mark, which are no longer held.
    pub(in crate::command) fn forget_replies(&mut self, since: Mark) {
        self.meter.replies = since.replies;
    }

    /// Charges memory that the command is about to allocate, and holds until it ends. Records and the elements of
    /// collections are charged when they are read; this is for what a command computes from them.
    ///
    /// # Errors
    /// The command would exceed its quota.
    #[inline]
    pub fn reserve(&self, bytes: usize) -> Result<(), Abort> {
        self.meter.charge(bytes as u64)
    }

    /// The semantics, limits and quota that the command runs with.
    pub(in crate::command) fn bounds(&self) -> Bounds {
        self.scope.bounds
    }

    /// The most memory that the command, transaction or script may take.
    pub(in crate::command) fn memory_limit(&self) -> u64 {
        self.meter.limit()
    }

    /// Grants a chunked string of this size the allowance that a whole one gets when it is read.
    pub(in crate::command) fn allow_value(&self, bytes: u64) {
        self.meter.allow_value(bytes);
    }

    /// The memory that is held for what has been read, written and answered so far.
    pub fn retained_bytes(&self) -> u64 {
        self.meter.retained()
    }

    /// Checks what the collections saved so far take, for an entry from before semantics 4. There the limit fails the
    /// one command, and its transaction continues.
    pub(super) fn check_saved(
        &mut self,
        lengths: impl Iterator<Item = usize>,
    ) -> Result<(), Reply> {
        /// What a record counted besides its value.
        const RECORD_BYTES: usize = 128;
        /// Longer values counted as this long.
        const INLINE_BYTES: usize = 4096;
        let quota @ Quota::Saved(max_bytes) = self.scope.bounds.quota else {
            return Ok(());
        };
        for len in lengths {
            self.saved_bytes += len.min(INLINE_BYTES) + RECORD_BYTES;
        }
        match self.saved_bytes > max_bytes {
            true => Err(quota.refusal()),
            false => Ok(()),
        }
    }
}
