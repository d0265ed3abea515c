//! The path of a write: it is admitted at a pace that background work can follow, appended, and waited for.
//!
//! An entry that is not durable is not visible.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::context::{Effect, OnFull};
use super::core::Core;
use super::layer::Layer;
use super::wal::{Pending, Reached, Ticket, WalGuard};
use crate::storage::Durability;
use crate::{Error, ErrorKind, Result, Runtime, Storage};

/// How long stalled writers wait for readers to release memory. Most hold it for a moment, as a flush does that has
/// just ended.
const PINNED_TIMEOUT: Duration = Duration::from_secs(1);
/// How often they check: no signal is sent when the last reader releases memory.
const PINNED_POLL: Duration = Duration::from_millis(5);
/// Long enough for a repair of the WAL to check for space several times.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(5);
const REPAIR_POLL: Duration = Duration::from_millis(100);

/// What has become of a write stall.
enum Stall {
    Over,
    /// Nothing is left to flush, and readers hold the memory.
    Pinned,
}

impl<S: Storage, R: Runtime, L: Layer<S, R>> Core<S, R, L> {
    /// Waits, if it must, before `bytes` may be appended. Costs a few loads while there is no backlog.
    #[inline]
    pub(crate) async fn admit(&self, bytes: usize, effect: Effect) -> Result<()> {
        if self.tree.pressure().is_off() && self.wal.has_room() {
            return Ok(());
        }
        self.admit_slowly(bytes, effect).await
    }

    #[cold]
    async fn admit_slowly(&self, bytes: usize, effect: Effect) -> Result<()> {
        let (context, pressure) = (&self.context, self.tree.pressure());
        let rate = loop {
            context.health.check_takes(effect)?;
            self.tree.update_pressure();
            let rate = pressure.rate();
            if rate > 0.0 {
                break rate;
            }
            match self.await_end_of_stall().await {
                // A flush or compaction that waits for space may need this very delete, and memory has room for it.
                Err(error)
                    if error.kind() == ErrorKind::Full
                        && effect == Effect::Frees
                        && !self.tree.is_pinned(&self.tree.view()) =>
                {
                    return Ok(());
                }
                ended => ended?,
            }
        };
        if !pressure.is_off()
            && let Some(delay) = pressure.delay(context.runtime.monotonic(), bytes, rate)
        {
            context.counters.delayed_writes.fetch_add(1, Relaxed);
            context.runtime.sleep(delay).await;
        }
        self.drain_pending().await;
        Ok(())
    }

    /// Waits until the pending entries are few enough, and helps to apply them: their writers may be waiting here
    /// themselves, or be gone.
    async fn drain_pending(&self) {
        let is_done = || self.wal.has_room() || self.context.health.stopped().is_some();
        while !is_done() {
            let last = {
                let wal = self.wal.lock();
                let position = wal.pending().back().map(|last| last.position);
                position.map(|position| Ticket {
                    // The log may just have failed, and then lacks the entry.
                    position: position.min(wal.end().position),
                    ..wal.end()
                })
            };
            match last {
                // The outcome is reported to the entry's writer.
                Some(ticket) => drop(self.finish(ticket).await),
                // The applier has taken them, and returns those that it cannot apply.
                None => {
                    let has_changed = || is_done() || !self.wal.lock().pending().is_empty();
                    (self.context.wait_until(|| has_changed().then_some(()))).await;
                }
            }
        }
    }

    /// Waits until stalled writers may continue, or until there is no prospect of that.
    async fn await_end_of_stall(&self) -> Result<()> {
        let context = &self.context;
        context.counters.stopped_writes.fetch_add(1, Relaxed);
        self.tree.wake_workers();
        let mut pinned_since = None;
        while let Stall::Pinned = context.wait_until(|| self.check_stall()).await? {
            let now = context.runtime.monotonic();
            if now >= *pinned_since.get_or_insert(now) + PINNED_TIMEOUT {
                return Err(Error::new(
                    ErrorKind::Full,
                    "writing",
                    "open scans are pinning memtables; finish or drop them, or raise the memory budget",
                ));
            }
            context.sleep(PINNED_POLL).await;
        }
        Ok(())
    }

    /// `None` while writers have to wait for background work.
    fn check_stall(&self) -> Option<Result<Stall>> {
        self.tree.update_pressure();
        if self.tree.pressure().rate() > 0.0 {
            return Some(Ok(Stall::Over));
        }
        if self.context.is_stopping() {
            return Some(self.context.health.check_writable().map(|()| Stall::Over));
        }
        let view = self.tree.view();
        if view.frozen.is_empty() && self.tree.is_pinned(&view) {
            return Some(Ok(Stall::Pinned));
        }
        let error = self.context.counters.background_error()?;
        Some(Err(as_rejection(error)))
    }

    /// Logs and queues the entries that `make` returns. Their order is fixed when this returns.
    ///
    /// # Errors
    /// `Full`, `ReadOnly` and `Closed`: nothing was written.
    pub(crate) fn append<E: Iterator<Item = Pending<L::Waiter>>>(
        &self,
        effect: Effect,
        make: impl FnOnce(&mut WalGuard<'_, S, R, L::Waiter>) -> E,
    ) -> Result<Ticket> {
        let mut wal = self.wal.lock();
        self.context.health.check_takes(effect)?;
        let entries = make(&mut wal);
        wal.append(entries);
        self.end_append(wal)
    }

    /// Releases the log, and starts the background work that the append has made due.
    pub(crate) fn end_append(&self, wal: WalGuard<'_, S, R, L::Waiter>) -> Result<Ticket> {
        let mut appended = wal.finish();
        if let Some(error) = appended.repair.take() {
            self.spawn_repair(error);
        }
        if appended.rotates {
            self.spawn_rotation(appended.ticket.epoch);
        }
        L::appended(self, &appended);
        appended.rejection.map_or(Ok(appended.ticket), Err)
    }

    /// Waits until everything up to the ticket is durable and applied.
    ///
    /// # Errors
    /// `Full` if the entry was rolled back for lack of space; `Unknown` if it may or may not survive.
    pub(crate) async fn finish(&self, ticket: Ticket) -> Result<()> {
        self.await_durable(ticket, self.wal.durability()).await?;
        let position = match L::POLICY.on_full == OnFull::Wait && self.keeps_reserve() {
            true => self.wal.lock().durable_position_of(ticket),
            false => ticket.position,
        };
        self.apply_upto(position).await
    }

    /// Waits until the log has reached `to` up to the ticket, however long a repair takes.
    pub(crate) async fn await_durable(&self, ticket: Ticket, to: Durability) -> Result<()> {
        while !self.reach(ticket, to).await? {
            self.wal.await_repair(ticket).await;
        }
        Ok(())
    }

    /// The same without waiting for a repair: false if the log has failed first.
    pub(super) async fn reach(&self, ticket: Ticket, to: Durability) -> Result<bool> {
        loop {
            match self.wal.reach(ticket, to).await? {
                Reached::Durable => return Ok(true),
                Reached::Repairing => return Ok(false),
                Reached::Failed { error, epoch } => self.repair(error, epoch),
            }
        }
    }

    /// Syncs the log up to a position, for a flush. If the log fails meanwhile, the entries will be in the repaired log
    /// or in tables: the repair waits for that very flush.
    pub(crate) async fn sync_upto(&self, position: u64) -> Result<()> {
        let epoch = self.wal.lock().end().epoch;
        self.reach(Ticket { epoch, position }, Durability::Synced)
            .await
            .map(drop)
    }

    /// [`Self::sync_all`], but fails with the cause of a repair that takes long. On a full disk it may never end.
    pub(super) async fn sync_unless_stuck(&self) -> Result<()> {
        let runtime = &self.context.runtime;
        let deadline = runtime.monotonic() + REPAIR_TIMEOUT;
        while let Some(ticket) = self.wal.unsynced()
            && !self.reach(ticket, Durability::Synced).await?
        {
            match self.context.health.stopped() {
                Some(cause) if runtime.monotonic() >= deadline => return Err(cause),
                _ => runtime.sleep(REPAIR_POLL).await,
            }
        }
        Ok(())
    }

    /// Syncs everything that has been appended so far.
    pub(crate) async fn sync_all(&self) -> Result<()> {
        while let Some(ticket) = self.wal.unsynced() {
            if let Err(error) = self.await_durable(ticket, Durability::Synced).await {
                // The log's own error says more than that the outcome is unknown.
                return self.wal.lock().check_not_broken().and(Err(error));
            }
            // After a rollback, the entries that have stayed may not be synced yet.
            if !self.wal.was_rolled_back(ticket) {
                break;
            }
        }
        Ok(())
    }
}

/// An error of background work, with the kind that a write gets which is rejected because of it.
pub(crate) fn as_rejection(error: Error) -> Error {
    match error.kind() {
        ErrorKind::Full => error,
        _ => error.into_kind(ErrorKind::ReadOnly),
    }
}
