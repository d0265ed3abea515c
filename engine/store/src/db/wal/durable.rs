//! Waits until entries are durable.
//!
//! When the log fails, its entries become durable with the log that replaces it. To a waiting task this looks like a
//! slow disk.

use super::{Tail, Ticket, Wal};
use crate::db::context::Sync;
use crate::storage::Durability;
use crate::{Error, ErrorKind, Result, Runtime, Storage};

/// Where the records up to a ticket are.
enum Status {
    Durable,
    /// In the current segment, up to this ticket.
    InLog(Ticket),
    /// In the previous segment, which is being synced.
    InPrevious(Ticket),
    /// In a segment whose header is not synced yet.
    Held,
    Repairing,
}

/// How waiting for a ticket has ended.
pub(crate) enum Reached {
    Durable,
    /// The log is being repaired.
    Repairing,
    /// The log of this epoch has failed, and the caller has to start a repair.
    Failed {
        error: Error,
        epoch: u64,
    },
}

impl<S: Storage, T> Tail<S, T> {
    /// # Errors
    /// The entry was rolled back, or the log is broken.
    fn status(&self, mut ticket: Ticket) -> Result<Status> {
        if let Some(status) = self.status_after_rollback(ticket) {
            return status;
        }
        if ticket.epoch < self.repaired.epoch {
            ticket = self.repaired;
        }
        if let Some(error) = &self.broken {
            return Err(error.clone().into_kind(ErrorKind::Unknown));
        }
        if self.is_repairing {
            return Ok(Status::Repairing);
        }
        if ticket.position <= self.log.start() {
            // A segment is synced completely before its successor takes over.
            let previous = self.previous.as_ref();
            return Ok(previous.map_or(Status::Durable, |_| Status::InPrevious(ticket)));
        }
        match self.log.is_held() {
            true => Ok(Status::Held),
            false => Ok(Status::InLog(ticket)),
        }
    }

    /// `None` unless entries were rolled back in the ticket's epoch or since.
    fn status_after_rollback(&self, ticket: Ticket) -> Option<Result<Status>> {
        let rolled_back = self.rolled_back.as_ref()?;
        if ticket.epoch > rolled_back.epoch {
            return None;
        }
        if ticket.epoch < rolled_back.epoch {
            let detail = "the WAL was repaired more than once during this write";
            return Some(Err(Error::new(ErrorKind::Unknown, "writing", detail)));
        }
        if ticket.position <= rolled_back.kept_upto {
            return Some(Ok(Status::Durable));
        }
        Some(rolled_back.error.clone().map_or(Ok(Status::Repairing), Err))
    }
}

impl<S: Storage, R: Runtime, T> Wal<S, R, T> {
    /// How durable entries have to be before they are applied and answered.
    #[inline]
    pub(crate) fn durability(&self) -> Durability {
        match self.context.options.sync {
            Sync::Always => Durability::Synced,
            Sync::EverySecond | Sync::No => Durability::Written,
        }
    }

    /// Waits until everything up to the ticket has reached `to`, or the log has failed.
    ///
    /// # Errors
    /// `Full` if the entry was rolled back; `Unknown` if it may or may not survive.
    pub(crate) async fn reach(&self, ticket: Ticket, to: Durability) -> Result<Reached> {
        // A write includes what other tasks have appended since the ticket, and that is then applied in the same steps. In a
        // browser it may be in a later transaction, whose lack of space must not undo this ticket's entries.
        let includes_later = to == Durability::Written && !self.context.storage.keeps_reserve();
        loop {
            let wait = {
                let tail = self.tail.lock();
                match (tail.status(ticket)?, &tail.previous) {
                    (Status::Repairing, _) => return Ok(Reached::Repairing),
                    (Status::Held, _) => None,
                    (Status::InLog(at), _) if includes_later => {
                        debug_assert!(at.position <= tail.log.end());
                        if at.position <= tail.durable_upto {
                            return Ok(Reached::Durable);
                        }
                        Some((tail.end(), true, tail.log.settle(tail.log.end(), to)))
                    }
                    (Status::InLog(at), _) => Some((at, true, tail.log.settle(at.position, to))),
                    (Status::InPrevious(at), Some(previous)) => {
                        Some((at, false, previous.settle(at.position, to)))
                    }
                    (Status::Durable | Status::InPrevious(_), _) => return Ok(Reached::Durable),
                }
            };
            let Some((at, is_current, durable)) = wait else {
                self.wait_while(ticket, |status| matches!(status, Status::Held))
                    .await;
                continue;
            };
            let durable = durable.await;
            let mut tail = self.tail.lock();
            if tail.epoch != at.epoch || tail.is_repairing {
                // The repair decides the outcome.
                continue;
            }
            if let Err(error) = durable {
                let epoch = at.epoch;
                return Ok(Reached::Failed { error, epoch });
            }
            if to >= self.durability() {
                tail.durable_upto = tail.durable_upto.max(at.position);
            }
            if to == Durability::Synced && is_current {
                tail.log.note_synced(at.position);
            }
            return Ok(Reached::Durable);
        }
    }

    /// Waits until the ticket no longer depends on a running repair.
    pub(crate) async fn await_repair(&self, ticket: Ticket) {
        self.wait_while(ticket, |status| matches!(status, Status::Repairing))
            .await;
    }

    async fn wait_while(&self, ticket: Ticket, waits: fn(Status) -> bool) {
        let is_over = || (!self.tail.lock().status(ticket).is_ok_and(waits)).then_some(());
        self.context.wait_until(is_over).await;
    }

    /// The end of the log, unless everything is synced.
    pub(crate) fn unsynced(&self) -> Option<Ticket> {
        let tail = self.tail.lock();
        (tail.log.synced_upto() < tail.log.end() || tail.is_repairing).then(|| tail.end())
    }

    /// Whether entries of the ticket's epoch were rolled back.
    pub(crate) fn was_rolled_back(&self, ticket: Ticket) -> bool {
        let tail = self.tail.lock();
        (tail.rolled_back.as_ref()).is_some_and(|rolled_back| rolled_back.epoch == ticket.epoch)
    }
}
