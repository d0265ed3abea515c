//! The log's side of a repair: rolling entries back, cutting a segment, and switching to a rewritten log.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use super::{Segment, Tail, Ticket, Wal, WalGuard};
use crate::db::context::OnFull;
use crate::log::{HEADER_BYTES, Log};
use crate::sorted::SortedSet;
use crate::storage::{Durability, Writer as _};
use crate::{Error, ErrorKind, Object, Result, Runtime, Storage};

/// The time between two attempts to cut a segment.
const CUT_RETRY: Duration = Duration::from_secs(1);
/// After this many attempts the writers of rolled back entries are told that the outcome is unknown.
const CUT_ATTEMPTS: u32 = 5;

/// The last entries of an epoch, for which there was no space.
pub(super) struct RolledBack {
    pub epoch: u64,
    /// Entries up to here were durable, and stay.
    pub kept_upto: u64,
    /// What their writers get, once the log no longer has them.
    pub error: Option<Error>,
}

impl<S: Storage, T> Tail<S, T> {
    /// The length of the durable part of a segment, which includes its header.
    fn durable_bytes_of(&self, log: &Log<S::Writer>) -> u64 {
        let header_end = log.start() + HEADER_BYTES as u64;
        self.durable_upto.max(header_end) - log.start()
    }
}

impl<S: Storage, R: Runtime, T> WalGuard<'_, S, R, T> {
    /// Stops appends and durability. Returns whether the caller has to run the repair: not if one is running, or if
    /// the log is broken.
    pub(crate) fn begin_repair(&mut self, error: &Error) -> bool {
        if self.tail.is_repairing || self.tail.broken.is_some() {
            return false;
        }
        let context = &self.wal.context;
        if context.health.is_closed() {
            // The log of a closing store is not repaired; waiting tasks get the error.
            self.tail.broken = Some(error.clone());
        } else {
            self.tail.is_repairing = true;
            context.health.refuse_writes(error.clone());
            if context.policy.on_full == OnFull::Reject && error.kind() == ErrorKind::Full {
                self.roll_back();
            }
            self.tail.epoch += 1;
        }
        context.notify();
        self.tail.is_repairing
    }

    /// Drops the entries that are not durable.
    fn roll_back(&mut self) {
        let tail = &mut *self.tail;
        let kept_upto = tail.durable_upto;
        while let Some(last) = tail.pending.pop_back_if(|last| last.position > kept_upto) {
            self.wal.release(last.payload_len());
            tail.next_index -= 1;
        }
        tail.rolled_back = Some(RolledBack {
            epoch: tail.epoch,
            kept_upto,
            error: None,
        });
    }

    /// The ranges with records that were not logged since the last call.
    pub(crate) fn take_unlogged_ranges(&mut self) -> SortedSet<u32> {
        std::mem::take(&mut self.tail.unlogged_ranges)
    }

    /// Ends a repair with a log that holds all pending entries. Returns the old segments for removal.
    pub(crate) fn switch_to(mut self, log: Log<S::Writer>) -> Vec<Object> {
        let (wal, tail) = (self.wal, &mut *self.tail);
        debug_assert!(tail.is_repairing && !tail.is_rotating);
        let old = tail.retained.drain(..).chain(tail.segments.drain(..));
        let old = old.map(|old| Object::Segment(old.id)).collect();
        tail.segments.push_back(Segment {
            id: log.segment(),
            start: log.start(),
        });
        for pending in &mut tail.pending {
            (pending.start, pending.position) = (log.start(), log.end());
        }
        if tail.pending.is_empty() {
            wal.applied.fetch_max(log.end(), SeqCst);
        }
        tail.durable_upto = log.synced_upto();
        tail.epoch += 1;
        tail.repaired = Ticket {
            epoch: tail.epoch,
            position: log.end(),
        };
        (tail.log, tail.previous) = (log, None);
        (tail.is_repairing, tail.append_error) = (false, None);
        tail.debug_check();
        // Before another task can find that the log has failed again.
        wal.context.health.recover();
        drop(self);
        wal.context.notify();
        old
    }
}

impl<S: Storage, R: Runtime, T> Wal<S, R, T> {
    /// Begins the segment `id` of a rewritten log in `object`, at the position where the failed log ends.
    pub(crate) async fn begin_rewrite(&self, id: u64, object: Object) -> Result<Log<S::Writer>> {
        let writer = self.context.storage.create(object).await?;
        let tail = self.tail.lock();
        let mut log = Log::begin(
            writer,
            self.beginning(id, tail.log.end(), tail.last_time_ms),
        )?;
        log.release()?;
        Ok(log)
    }

    /// Sets the error for the writers of rolled back entries, unless they have one.
    pub(crate) fn report_rollback(&self, error: Error) {
        if let Some(rolled_back) = &mut self.tail.lock().rolled_back {
            rolled_back.error.get_or_insert(error);
        }
        self.context.notify();
    }

    /// Gives a repair up.
    pub(crate) fn set_broken(&self, error: Error) {
        self.report_rollback(error.clone().into_kind(ErrorKind::Unknown));
        self.tail.lock().broken = Some(error);
        self.context.notify();
    }

    /// Ends a repair that has [cut](Self::cut_back) the log.
    pub(crate) fn end_repair(&self) {
        self.tail.lock().is_repairing = false;
        self.context.health.recover();
        self.context.notify();
    }

    /// Removes rolled back entries from their segment, which needs no space. False if there is no segment.
    pub(crate) async fn cut_back(&self, cause: &Error) -> Result<bool> {
        self.await_rotation().await;
        let (has_segment, has_rotation_failed) = {
            let tail = self.tail.lock();
            (tail.log.bytes() > 0, tail.log.is_held())
        };
        if has_segment && has_rotation_failed {
            let end = self.cut_previous_segment(cause).await?;
            self.report_rollback(cause.clone());
            self.restart_segment(end).await?;
        } else if has_segment {
            self.cut_current_segment().await?;
            self.report_rollback(cause.clone());
        }
        Ok(has_segment)
    }

    /// Repeats `attempt` until it succeeds or the store stops. Writers of rolled back entries do not wait that long:
    /// the program may be waiting for them before it frees space or closes the store.
    async fn retry<V, F: Future<Output = Result<V>>>(&self, attempt: impl Fn() -> F) -> Result<V> {
        let mut attempts = 0;
        loop {
            let error = match attempt().await {
                Err(error) if !self.context.is_stopping() => error,
                done => return done,
            };
            attempts += 1;
            if attempts == CUT_ATTEMPTS {
                self.report_rollback(error.into_kind(ErrorKind::Unknown));
            }
            self.context.sleep(CUT_RETRY).await;
        }
    }

    async fn cut_current_segment(&self) -> Result<()> {
        let (id, len) = {
            let tail = self.tail.lock();
            (tail.log.segment(), tail.durable_bytes_of(&tail.log))
        };
        let resume = || self.context.storage.resume(Object::Segment(id), len);
        let writer = self.retry(resume).await?;
        self.tail.lock().log.cut_back(writer, len);
        Ok(())
    }

    /// Cuts and syncs the previous segment of a failed rotation, unless it was synced completely. Returns its end.
    async fn cut_previous_segment(&self, cause: &Error) -> Result<u64> {
        let (id, start, len) = {
            let tail = self.tail.lock();
            let Some(previous) = &tail.previous else {
                return Ok(tail.log.start());
            };
            (
                previous.segment(),
                previous.start(),
                tail.durable_bytes_of(previous),
            )
        };
        let cut = || async move {
            match self.context.storage.resume(Object::Segment(id), len).await {
                // A flush has removed it, so all its entries are in tables.
                Err(error) if error.kind() == ErrorKind::Missing => Ok(()),
                resumed => {
                    let writer = resumed?;
                    // The entries are gone, and the sync may have to wait for space.
                    self.report_rollback(cause.clone());
                    let synced = writer.settle(len, Durability::Synced);
                    synced.await
                }
            }
        };
        self.retry(cut).await?;
        Ok(start + len)
    }

    /// Creates the segment of a failed rotation again, at `start`. No record has reached it.
    async fn restart_segment(&self, start: u64) -> Result<()> {
        let (id, time_ms) = {
            let tail = self.tail.lock();
            (tail.log.segment(), tail.last_time_ms)
        };
        let log = self
            .retry(|| self.create_segment(id, start, time_ms))
            .await?;
        let mut tail = self.tail.lock();
        tail.segments.pop_back();
        tail.segments.push_back(Segment { id, start });
        (tail.log, tail.previous) = (log, None);
        tail.debug_check();
        Ok(())
    }
}
