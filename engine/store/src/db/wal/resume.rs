//! Resumes a node's WAL after it was [truncated](super::Wal::truncate). Positions after the truncation point are reused.

use super::{Content, PendingEntry, WalAppendEnd, WalGuard};
use crate::{Runtime, Storage};

impl<S: Storage, R: Runtime, T> WalGuard<'_, S, R, T> {
    /// The queue index of the first entry that is not durable.
    fn first_non_durable(&self) -> usize {
        let is_durable = |pending: &PendingEntry<T>| pending.position <= self.tail.durable_upto;
        self.tail.pending.partition_point(is_durable)
    }

    /// Replaces the non-durable entries with no-ops, and returns their waiters.
    pub(crate) fn void_non_durable(&mut self) -> Vec<T> {
        let (first, mut waiters) = (self.first_non_durable(), Vec::new());
        for pending in self.tail.pending.range_mut(first..) {
            self.wal.release(pending.payload_len());
            (pending.entry.content, pending.atomic_with_next) = (Content::NoOp, false);
            waiters.extend(pending.waiter.take());
        }
        waiters
    }

    /// Completes the repair: logs the layer's records, then the truncated entries. Must be followed by [`Self::finish`].
    pub(crate) fn resume_after_truncation(&mut self, log_records: impl FnOnce(&mut Self)) {
        let first = self.first_non_durable();
        let entries = self.tail.pending.split_off(first);
        (self.tail.is_repairing, self.tail.append_error) = (false, None);
        log_records(self);
        self.append(entries.into_iter());
        self.tail.epoch += 1;
        self.tail.last_repair_end = self.tail.end();
        self.wal.context.health.clear_read_only();
    }

    /// Whether everything that the last repair logged is durable.
    pub(crate) fn is_last_repair_durable(&self) -> bool {
        self.tail.durable_upto >= self.tail.last_repair_end.position
    }

    /// Returns a position at or after all entries that `append_end` covers, or `None` during a repair, which may move them.
    pub(crate) fn position_of(&self, append_end: WalAppendEnd) -> Option<u64> {
        (!self.tail.is_repairing).then(|| append_end.max(self.tail.last_repair_end).position)
    }

    /// Like [`Self::position_of`], for an append that is durable.
    pub(crate) fn durable_position_of(&self, append_end: WalAppendEnd) -> u64 {
        match append_end.epoch == self.tail.epoch {
            true => append_end.position,
            false => self.tail.durable_upto,
        }
    }
}
