//! Continues a node's log after it was [cut back](super::Wal::cut_back). Positions after the cut are used again.

use super::{Content, Ticket, WalGuard};
use crate::{Runtime, Storage};

impl<S: Storage, R: Runtime, T> WalGuard<'_, S, R, T> {
    /// The index in the queue of the first entry that is not durable.
    fn first_undurable(&self) -> usize {
        let tail = &*self.tail;
        tail.pending
            .partition_point(|pending| pending.position <= tail.durable_upto)
    }

    /// Empties the entries that are not durable, and returns their waiters.
    pub(crate) fn void_undurable(&mut self) -> Vec<T> {
        let (first, mut waiters) = (self.first_undurable(), Vec::new());
        for pending in self.tail.pending.range_mut(first..) {
            self.wal.release(pending.payload_len());
            (pending.entry.content, pending.continues) = (Content::Empty, false);
            waiters.extend(pending.waiter.take());
        }
        waiters
    }

    /// Ends the repair: logs the layer's records, and then the entries that were cut off. [`Self::finish`] has to follow.
    pub(crate) fn resume_after_cut(&mut self, log_records: impl FnOnce(&mut Self)) {
        let first = self.first_undurable();
        let entries = self.tail.pending.split_off(first);
        (self.tail.is_repairing, self.tail.append_error) = (false, None);
        log_records(self);
        self.append(entries.into_iter());
        self.tail.epoch += 1;
        self.tail.repaired = self.tail.end();
        self.wal.context.health.recover();
    }

    /// Whether everything that the last repair has logged became durable.
    pub(crate) fn is_last_repair_durable(&self) -> bool {
        self.tail.durable_upto >= self.tail.repaired.position
    }

    /// A position that is not before any entry of the ticket; `None` during a repair, which may move them.
    pub(crate) fn position_of(&self, ticket: Ticket) -> Option<u64> {
        (!self.tail.is_repairing).then(|| ticket.max(self.tail.repaired).position)
    }

    /// The same for a ticket that is durable.
    pub(crate) fn durable_position_of(&self, ticket: Ticket) -> u64 {
        match ticket.epoch == self.tail.epoch {
            true => ticket.position,
            false => self.tail.durable_upto,
        }
    }
}
