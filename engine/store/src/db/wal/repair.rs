//! The WAL's part of a repair: rolling entries back, truncating a segment, and switching to a rewritten WAL.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use super::{Segment, Tail, Wal, WalAppendEnd, WalGuard};
use crate::db::context::OnFull;
use crate::log::{HEADER_BYTES, SegmentWriter};
use crate::sorted::SortedSet;
use crate::storage::{Durability, Writer as _};
use crate::{Error, ErrorKind, Object, Result, Runtime, Storage};

const TRUNCATE_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// After this many failed attempts, the writers of rolled-back entries get an unknown-outcome error.
const MAX_ATTEMPTS_BEFORE_UNKNOWN: u32 = 5;

/// A rollback of an epoch's last entries, which did not fit in the storage.
pub(super) struct Rollback {
    pub epoch: u64,
    /// Entries up to this position were durable, and are kept.
    pub kept_upto: u64,
    /// The error for the writers of the rolled-back entries, set once the WAL no longer contains them.
    pub error: Option<Error>,
}

impl<S: Storage, T> Tail<S, T> {
    /// The length of the durable part of a segment, which includes its header.
    fn durable_bytes_of(&self, log: &SegmentWriter<S::Writer>) -> u64 {
        let header_end = log.start() + HEADER_BYTES as u64;
        self.durable_upto.max(header_end) - log.start()
    }
}

impl<S: Storage, R: Runtime, T> WalGuard<'_, S, R, T> {
    /// Suspends appends and acknowledgements. Returns whether the caller must run the repair: `false` if one is running, or
    /// if the WAL has failed permanently.
    pub(crate) fn begin_repair(&mut self, error: &Error) -> bool {
        if self.tail.is_repairing || self.tail.fatal_error.is_some() {
            return false;
        }
        let context = &self.wal.context;
        if context.health.is_closed() {
            // The WAL of a closing store is not repaired; waiting tasks get the error.
            self.tail.fatal_error = Some(error.clone());
        } else {
            self.tail.is_repairing = true;
            context.health.set_read_only(error.clone());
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
        tail.rollback = Some(Rollback {
            epoch: tail.epoch,
            kept_upto,
            error: None,
        });
    }

    /// Returns and clears the set of ranges that have unlogged records.
    pub(crate) fn take_unlogged_ranges(&mut self) -> SortedSet<u32> {
        std::mem::take(&mut self.tail.unlogged_ranges)
    }

    /// Completes a repair by switching to `log`, which contains all pending entries. Returns the old segments for removal.
    pub(crate) fn switch_to(mut self, log: SegmentWriter<S::Writer>) -> Vec<Object> {
        let (wal, tail) = (self.wal, &mut *self.tail);
        debug_assert!(tail.is_repairing && !tail.is_rotating);
        let old = tail.retained.drain(..).chain(tail.segments.drain(..));
        let old = old.map(|old| Object::Segment(old.id)).collect();
        tail.segments.push_back(Segment::of(&log));
        for pending in &mut tail.pending {
            (pending.start, pending.position) = (log.start(), log.end());
        }
        if tail.pending.is_empty() {
            wal.applied_upto.fetch_max(log.end(), SeqCst);
        }
        tail.durable_upto = log.synced_upto();
        tail.epoch += 1;
        tail.last_repair_end = WalAppendEnd {
            epoch: tail.epoch,
            position: log.end(),
        };
        (tail.log, tail.previous) = (log, None);
        (tail.is_repairing, tail.append_error) = (false, None);
        tail.debug_check();
        // Do this under the lock, before another task can detect a new WAL failure.
        wal.context.health.clear_read_only();
        drop(self);
        wal.context.notify();
        old
    }
}

impl<S: Storage, R: Runtime, T> Wal<S, R, T> {
    /// Begins segment `id` of a rewritten WAL in `object`, at the position where the failed WAL ends.
    pub(crate) async fn begin_rewrite(
        &self,
        id: u64,
        object: Object,
    ) -> Result<SegmentWriter<S::Writer>> {
        let writer = self.context.storage.create(object).await?;
        let tail = self.tail.lock();
        let start = self.segment_start(id, tail.log.end(), tail.last_time_ms);
        let mut log = SegmentWriter::begin(writer, start)?;
        log.release()?;
        Ok(log)
    }

    /// Sets the error for the writers of rolled-back entries, unless one is already set.
    pub(crate) fn report_rollback(&self, error: Error) {
        if let Some(rollback) = &mut self.tail.lock().rollback {
            rollback.error.get_or_insert(error);
        }
        self.context.notify();
    }

    /// Abandons a repair, and marks the WAL as permanently failed.
    pub(crate) fn set_broken(&self, error: Error) {
        self.report_rollback(error.clone().into_kind(ErrorKind::Unknown));
        self.tail.lock().fatal_error = Some(error);
        self.context.notify();
    }

    /// Completes a repair that has [truncated](Self::truncate) the WAL.
    pub(crate) fn end_repair(&self) {
        self.tail.lock().is_repairing = false;
        self.context.health.clear_read_only();
        self.context.notify();
    }

    /// Truncates rolled-back entries from their segment, which needs no free space. Returns `false` if there is no segment.
    pub(crate) async fn truncate(&self, cause: &Error) -> Result<bool> {
        self.await_rotation().await;
        let (has_segment, has_rotation_failed) = {
            let tail = self.tail.lock();
            (tail.log.bytes() > 0, tail.log.is_buffering())
        };
        if has_segment && has_rotation_failed {
            let end = self.truncate_previous_segment(cause).await?;
            self.report_rollback(cause.clone());
            self.recreate_segment(end).await?;
        } else if has_segment {
            self.truncate_current_segment().await?;
            self.report_rollback(cause.clone());
        }
        Ok(has_segment)
    }

    /// Retries `attempt` until it succeeds or the store stops. Writers of rolled-back entries get an error sooner, because
    /// the program may wait for them before it frees space or closes the store.
    async fn retry<V, F: Future<Output = Result<V>>>(&self, attempt: impl Fn() -> F) -> Result<V> {
        let mut attempts = 0;
        loop {
            let error = match attempt().await {
                Err(error) if !self.context.is_stopping() => error,
                result => return result,
            };
            attempts += 1;
            if attempts == MAX_ATTEMPTS_BEFORE_UNKNOWN {
                self.report_rollback(error.into_kind(ErrorKind::Unknown));
            }
            self.context.sleep(TRUNCATE_RETRY_INTERVAL).await;
        }
    }

    async fn truncate_current_segment(&self) -> Result<()> {
        let (id, len) = {
            let tail = self.tail.lock();
            (tail.log.segment(), tail.durable_bytes_of(&tail.log))
        };
        let resume = || self.context.storage.resume(Object::Segment(id), len);
        let writer = self.retry(resume).await?;
        self.tail.lock().log.reset_writer(writer, len);
        Ok(())
    }

    /// Truncates and syncs the previous segment after a failed rotation, unless it is fully synced. Returns its end.
    async fn truncate_previous_segment(&self, cause: &Error) -> Result<u64> {
        let (id, start, len) = {
            let tail = self.tail.lock();
            let Some(previous) = &tail.previous else {
                return Ok(tail.log.start());
            };
            let len = tail.durable_bytes_of(previous);
            (previous.segment(), previous.start(), len)
        };
        let truncate = || async move {
            match self.context.storage.resume(Object::Segment(id), len).await {
                // A flush has removed the segment, so all its entries are in SSTables.
                Err(error) if error.kind() == ErrorKind::Missing => Ok(()),
                resumed => {
                    let writer = resumed?;
                    // Report now: the entries are gone, and the sync may have to wait for space.
                    self.report_rollback(cause.clone());
                    let synced = writer.settle(len, Durability::Synced);
                    synced.await
                }
            }
        };
        self.retry(truncate).await?;
        Ok(start + len)
    }

    /// Recreates the new segment of a failed rotation at `start`. No record was written to it.
    async fn recreate_segment(&self, start: u64) -> Result<()> {
        let (id, time_ms) = {
            let tail = self.tail.lock();
            (tail.log.segment(), tail.last_time_ms)
        };
        let create = || self.create_segment(id, start, time_ms);
        let log = self.retry(create).await?;
        let mut tail = self.tail.lock();
        tail.segments.pop_back();
        tail.segments.push_back(Segment { id, start });
        (tail.log, tail.previous) = (log, None);
        tail.debug_check();
        Ok(())
    }
}
