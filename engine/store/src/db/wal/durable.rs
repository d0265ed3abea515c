//! Waits until entries are durable.
//!
//! When the WAL fails, its entries become durable in the WAL that replaces it. To a waiting task, this looks like a slow
//! disk.

use super::{Tail, Ticket, Wal};
use crate::db::context::Sync;
use crate::storage::Durability;
use crate::{Error, ErrorKind, Result, Runtime, Storage};

/// The durability status of the records up to a ticket.
enum TicketStatus {
    Durable,
    /// In the current segment, up to this ticket.
    InCurrent(Ticket),
    /// In the previous segment, which is being synced.
    InPrevious(Ticket),
    /// In a segment whose header is not synced yet.
    AwaitingHeader,
    Repairing,
}

/// The result of waiting for a ticket to become durable.
pub(crate) enum DurabilityResult {
    Durable,
    /// The WAL is being repaired.
    Repairing,
    /// The WAL has failed in this epoch, and the caller must start a repair.
    Failed {
        error: Error,
        epoch: u64,
    },
}

impl<S: Storage, T> Tail<S, T> {
    /// # Errors
    /// The entry was rolled back, or the WAL has failed permanently.
    fn status(&self, mut ticket: Ticket) -> Result<TicketStatus> {
        if let Some(status) = self.status_after_rollback(ticket) {
            return status;
        }
        if ticket.epoch < self.last_repair_end.epoch {
            ticket = self.last_repair_end;
        }
        if let Some(error) = &self.fatal_error {
            return Err(error.clone().into_kind(ErrorKind::Unknown));
        }
        if self.is_repairing {
            return Ok(TicketStatus::Repairing);
        }
        if ticket.position <= self.log.start() {
            // A segment is fully synced before its successor takes over.
            let previous = self.previous.as_ref();
            return Ok(previous.map_or(TicketStatus::Durable, |_| TicketStatus::InPrevious(ticket)));
        }
        match self.log.is_buffering() {
            true => Ok(TicketStatus::AwaitingHeader),
            false => Ok(TicketStatus::InCurrent(ticket)),
        }
    }

    /// Returns `None` unless entries were rolled back in the ticket's epoch or a later one.
    fn status_after_rollback(&self, ticket: Ticket) -> Option<Result<TicketStatus>> {
        let rollback = self.rollback.as_ref()?;
        if ticket.epoch > rollback.epoch {
            return None;
        }
        if ticket.epoch < rollback.epoch {
            let detail = "the WAL was repaired more than once during this write";
            return Some(Err(Error::new(ErrorKind::Unknown, "writing", detail)));
        }
        if ticket.position <= rollback.kept_upto {
            return Some(Ok(TicketStatus::Durable));
        }
        let error = rollback.error.clone();
        Some(error.map_or(Ok(TicketStatus::Repairing), Err))
    }
}

impl<S: Storage, R: Runtime, T> Wal<S, R, T> {
    /// The durability that entries must reach before they are applied and acknowledged.
    #[inline]
    pub(crate) fn durability(&self) -> Durability {
        match self.context.options.sync {
            Sync::Always => Durability::Synced,
            Sync::EverySecond | Sync::No => Durability::Written,
        }
    }

    /// Waits until everything up to `ticket` has the durability `level`, or the WAL has failed.
    ///
    /// # Errors
    /// `Full` if the entry was rolled back; `Unknown` if it may or may not survive.
    pub(crate) async fn wait_durable(
        &self,
        ticket: Ticket,
        level: Durability,
    ) -> Result<DurabilityResult> {
        // Also write the entries appended after the ticket, so that they are applied in the same batches. Not in a browser:
        // they may be in a later transaction there, which must not roll back this ticket's entries if it runs out of space.
        let includes_later = level == Durability::Written && !self.context.storage.keeps_reserve();
        loop {
            let wait = {
                let tail = self.tail.lock();
                match (tail.status(ticket)?, &tail.previous) {
                    (TicketStatus::Repairing, _) => return Ok(DurabilityResult::Repairing),
                    (TicketStatus::AwaitingHeader, _) => None,
                    (TicketStatus::InCurrent(target), _) if includes_later => {
                        debug_assert!(target.position <= tail.log.end());
                        if target.position <= tail.durable_upto {
                            return Ok(DurabilityResult::Durable);
                        }
                        Some((tail.end(), true, tail.log.persist(tail.log.end(), level)))
                    }
                    (TicketStatus::InCurrent(target), _) => {
                        Some((target, true, tail.log.persist(target.position, level)))
                    }
                    (TicketStatus::InPrevious(target), Some(previous)) => {
                        Some((target, false, previous.persist(target.position, level)))
                    }
                    (TicketStatus::Durable | TicketStatus::InPrevious(_), _) => {
                        return Ok(DurabilityResult::Durable);
                    }
                }
            };
            let Some((target, is_current, write)) = wait else {
                let is_held = |status| matches!(status, TicketStatus::AwaitingHeader);
                self.wait_while(ticket, is_held).await;
                continue;
            };
            let result = write.await;
            let mut tail = self.tail.lock();
            if tail.epoch != target.epoch || tail.is_repairing {
                // The repair decides the outcome.
                continue;
            }
            if let Err(error) = result {
                let epoch = target.epoch;
                return Ok(DurabilityResult::Failed { error, epoch });
            }
            if level >= self.durability() {
                tail.durable_upto = tail.durable_upto.max(target.position);
            }
            if level == Durability::Synced && is_current {
                tail.log.mark_synced(target.position);
            }
            return Ok(DurabilityResult::Durable);
        }
    }

    /// Waits until the ticket no longer depends on a running repair.
    pub(crate) async fn await_repair(&self, ticket: Ticket) {
        let is_repairing = |status| matches!(status, TicketStatus::Repairing);
        self.wait_while(ticket, is_repairing).await;
    }

    async fn wait_while(&self, ticket: Ticket, should_wait: fn(TicketStatus) -> bool) {
        let is_done = || (!self.tail.lock().status(ticket).is_ok_and(should_wait)).then_some(());
        self.context.wait_until(is_done).await;
    }

    /// Returns the end of the WAL, or `None` if everything is synced.
    pub(crate) fn unsynced(&self) -> Option<Ticket> {
        let tail = self.tail.lock();
        (tail.log.synced_upto() < tail.log.end() || tail.is_repairing).then(|| tail.end())
    }

    /// Whether entries of the ticket's epoch were rolled back.
    pub(crate) fn was_rolled_back(&self, ticket: Ticket) -> bool {
        let tail = self.tail.lock();
        (tail.rollback.as_ref()).is_some_and(|rollback| rollback.epoch == ticket.epoch)
    }
}
