//! Waits until entries are durable, also while the log is repaired.
//!
//! When the log fails it is repaired in the background ([`repair`](super::repair)), and its entries become durable with
//! the log that takes its place: to a waiting task this looks like a slow disk.

use super::commit::{Commit, Ticket};
use super::core::Core;
use super::machine::Machine;
use super::options::Sync;
use crate::storage::Durability;
use crate::{Error, ErrorKind, Result, Runtime, Storage};

/// How durable everything up to a ticket is, as far as that can be told without waiting for the disk.
enum Standing {
    Durable,
    /// It lies in the present segment, up to this ticket.
    InLog(Ticket),
    /// It lies in the segment before, which is being synced.
    InPrevious(Ticket),
    /// The present segment is being begun.
    Held,
    /// The log is being repaired.
    Repairing,
}

impl<S: Storage, M: Machine> Commit<S, M> {
    /// How durable everything up to a ticket is.
    ///
    /// # Errors
    /// It was taken back, or the log is broken for good.
    fn standing(&self, mut ticket: Ticket) -> Result<Standing> {
        if let Some(standing) = self.standing_of_taken_back(ticket) {
            return standing;
        }
        if ticket.epoch < self.repaired.epoch {
            // All that was appended by then lies before this.
            ticket = self.repaired;
        }
        if let Some(error) = &self.broken {
            return Err(error.clone().into_kind(ErrorKind::Unknown));
        }
        if self.repairing {
            return Ok(Standing::Repairing);
        }
        if ticket.position <= self.log.start() {
            // The segment was synced whole before its successor took over.
            let previous = self.previous.as_ref();
            return Ok(previous.map_or(Standing::Durable, |_| Standing::InPrevious(ticket)));
        }
        match self.log.is_held() {
            true => Ok(Standing::Held),
            false => Ok(Standing::InLog(ticket)),
        }
    }

    /// The same in an epoch whose last entries were taken back; `None` in others.
    fn standing_of_taken_back(&self, ticket: Ticket) -> Option<Result<Standing>> {
        let taken_back = self.taken_back.as_ref()?;
        if ticket.epoch > taken_back.epoch {
            return None;
        }
        if ticket.epoch < taken_back.epoch {
            let detail = "the log was repaired more than once while this write waited";
            return Some(Err(Error::new(ErrorKind::Unknown, "writing", detail)));
        }
        if ticket.position <= taken_back.kept_upto {
            return Some(Ok(Standing::Durable));
        }
        match &taken_back.error {
            Some(error) => Some(Err(error.clone())),
            None => Some(Ok(Standing::Repairing)),
        }
    }
}

impl<S: Storage, R: Runtime, M: Machine> Core<S, R, M> {
    /// How durable entries have to be before they are applied and answered.
    pub(crate) fn durability(&self) -> Durability {
        match self.options.sync {
            Sync::Always => Durability::Synced,
            Sync::EverySecond | Sync::No => Durability::Written,
        }
    }

    /// Ready when everything up to the ticket is durable and applied.
    ///
    /// # Errors
    /// `Full` if it was taken back, as there is no room; `Unknown` if it may or may not survive.
    pub(crate) async fn finish(&self, ticket: Ticket) -> Result<()> {
        self.await_durable(ticket, self.durability()).await?;
        self.apply_upto(ticket.position).await
    }

    /// Waits until the log has reached `to` up to the ticket, however long it takes to repair it.
    ///
    /// # Errors
    /// As [`Self::finish`].
    pub(crate) async fn await_durable(&self, ticket: Ticket, to: Durability) -> Result<()> {
        while !self.reach(ticket, to).await? {
            let is_repaired = || {
                let standing = self.log.commit.lock().standing(ticket);
                (!matches!(standing, Ok(Standing::Repairing))).then_some(())
            };
            self.changed.wait(is_repaired).await;
        }
        Ok(())
    }

    /// The same, but does not wait for a repair: false if the log has failed before it was durable.
    pub(crate) async fn reach(&self, ticket: Ticket, to: Durability) -> Result<bool> {
        loop {
            let wait = {
                let commit = self.log.commit.lock();
                match (commit.standing(ticket)?, &commit.previous) {
                    (Standing::Repairing, _) => return Ok(false),
                    (Standing::Held, _) => None,
                    (Standing::InLog(at), _) => {
                        Some((at, true, commit.log.settle(at.position, to)))
                    }
                    (Standing::InPrevious(at), Some(previous)) => {
                        Some((at, false, previous.settle(at.position, to)))
                    }
                    (Standing::Durable | Standing::InPrevious(_), _) => return Ok(true),
                }
            };
            let Some((at, is_current, durable)) = wait else {
                self.await_segment(ticket).await;
                continue;
            };
            let durable = durable.await;
            let mut commit = self.log.commit.lock();
            if commit.epoch != at.epoch || commit.repairing {
                // The repair reports the outcome.
                continue;
            }
            if let Err(error) = durable {
                drop(commit);
                self.repair(&error, at.epoch);
                continue;
            }
            if to >= self.durability() {
                commit.durable_upto = commit.durable_upto.max(at.position);
            }
            if to == Durability::Synced && is_current {
                commit.log.note_synced(at.position);
            }
            return Ok(true);
        }
    }

    /// Waits until the present segment has begun.
    async fn await_segment(&self, ticket: Ticket) {
        let has_begun = || {
            let standing = self.log.commit.lock().standing(ticket);
            (!matches!(standing, Ok(Standing::Held))).then_some(())
        };
        self.changed.wait(has_begun).await;
    }

    /// Ready as soon as the ticket's records have to wait for the log to be repaired, or for a [stall](super::stall) to end.
    pub(crate) async fn is_interrupted(&self, ticket: Ticket) {
        self.changed
            .wait(|| {
                let commit = self.log.commit.lock();
                let waits = commit.repairing || commit.epoch != ticket.epoch;
                let waits = waits || commit.broken.is_some();
                drop(commit);
                (waits || self.is_stalled()).then_some(())
            })
            .await;
    }

    /// Syncs everything that has been appended so far.
    pub(crate) async fn sync_all(&self) -> Result<()> {
        loop {
            let ticket = {
                let commit = self.log.commit.lock();
                if commit.log.synced_upto() >= commit.log.end() && !commit.repairing {
                    return Ok(());
                }
                Ticket {
                    position: commit.log.end(),
                    epoch: commit.epoch,
                }
            };
            let synced = self.await_durable(ticket, Durability::Synced).await;
            let commit = self.log.commit.lock();
            // The log's own error says more than that the outcome is unknown.
            synced.map_err(|error| commit.broken.clone().unwrap_or(error))?;
            let taken_back = commit.taken_back.as_ref();
            if taken_back.is_none_or(|taken_back| taken_back.epoch != ticket.epoch) {
                return Ok(());
            }
            // The entries that stayed in the log need not be synced yet.
        }
    }
}
