//! Creates, rotates and drops the segments of the log.

use std::collections::VecDeque;
use std::time::Duration;

use super::{Segment, Ticket, Wal, WalGuard};
use crate::log::{Beginning, HEADER_BYTES, Log, SegmentEnd};
use crate::lsm::manifest::LogPosition;
use crate::storage::Durability;
use crate::{MaybeSend, Object, Result, Runtime, Storage};

/// How long to wait after a segment could not be created.
const ROTATION_RETRY: Duration = Duration::from_secs(1);

impl<S: Storage, R: Runtime, T> WalGuard<'_, S, R, T> {
    /// Oldest first.
    pub(crate) fn segments(&self) -> &VecDeque<Segment> {
        &self.tail.segments
    }

    /// The segment that is appended to.
    pub(crate) fn current_segment(&self) -> Segment {
        Segment {
            id: self.tail.log.segment(),
            start: self.tail.log.start(),
        }
    }

    /// The oldest segment with anything after `position`. This holds during a repair too: until the last memtable is
    /// flushed, the acknowledged entries of the newer ones are in these segments only.
    pub(crate) fn segment_after(&self, position: u64) -> u64 {
        let mut newest_first = self.tail.segments.iter().rev();
        let holding = newest_first.find(|segment| segment.start <= position);
        holding.map_or(self.tail.log.segment(), |segment| segment.id)
    }

    /// Whether the current segment has any record.
    pub(crate) fn has_records(&self) -> bool {
        self.tail.log.bytes() > HEADER_BYTES as u64
    }

    /// Whether all entries are applied, and neither a rotation nor a repair is running.
    pub(crate) fn is_idle(&self) -> bool {
        self.tail.pending.is_empty() && !self.tail.is_rotating && !self.tail.is_repairing
    }

    /// Returns whether the caller has to run [`Wal::rotate`] and [`Wal::end_rotation`]: not during a rotation or repair.
    pub(crate) fn begin_rotation(&mut self) -> bool {
        let begins = !self.tail.is_rotating && !self.tail.is_repairing;
        self.tail.is_rotating |= begins;
        begins
    }

    /// How far the current segment is known to be synced, for the manifest.
    pub(crate) fn watermark(&self) -> Option<LogPosition> {
        let log = &self.tail.log;
        (log.synced_upto() > log.start()).then(|| LogPosition {
            segment: log.segment(),
            offset: log.synced_upto() - log.start(),
        })
    }

    /// The ticket up to which the log is durable.
    pub(crate) fn durable(&self) -> Ticket {
        Ticket {
            epoch: self.tail.epoch,
            position: self.tail.durable_upto,
        }
    }

    /// The position up to which the log is synced.
    pub(crate) fn synced_upto(&self) -> u64 {
        self.tail.log.synced_upto()
    }

    /// The position at which the oldest segment begins, retained ones included.
    pub(crate) fn oldest_position(&self) -> u64 {
        let oldest = self.tail.retained.front().or(self.tail.segments.front());
        oldest.map_or(0, |oldest| oldest.start)
    }

    /// The size of the retained segments.
    pub(crate) fn retained_bytes(&self) -> u64 {
        let end = self.tail.segments.front().map_or(0, |first| first.start);
        end.saturating_sub(self.oldest_position())
    }

    /// The segment, retained or not, that has the durable record at a position, and where its durable part ends.
    pub(crate) fn segment_at(&self, position: u64) -> Option<(Segment, u64)> {
        let mut end = self.tail.durable_upto;
        for segment in self.tail.retained.iter().chain(&self.tail.segments).rev() {
            if segment.start <= position {
                return (position < end).then_some((*segment, end));
            }
            end = end.min(segment.start);
        }
        None
    }

    /// Each segment with the position at which it ends, but at most `limit`.
    pub(crate) fn segments_upto(&self, limit: u64) -> Vec<(Segment, u64)> {
        let segments = self.tail.segments.iter().copied();
        let ends = segments.clone().skip(1).map(|next| next.start.min(limit));
        segments.zip(ends.chain([limit])).collect()
    }
}

impl<S: Storage, R: Runtime, T> Wal<S, R, T> {
    /// Reopens the last segment after replay.
    pub(crate) async fn reopen_segment(&self, id: u64, end: &SegmentEnd) -> Result<Log<S::Writer>> {
        let storage = &self.context.storage;
        let writer = storage.resume(Object::Segment(id), end.bytes).await?;
        let mut log = Log::resume(writer, id, end);
        // Entries that were only written before the restart are served from now on.
        log.settle(log.end(), Durability::Synced).await?;
        log.note_synced(log.end());
        Ok(log)
    }

    /// Creates and syncs a segment without a predecessor.
    pub(crate) async fn create_segment(
        &self,
        id: u64,
        start: u64,
        time_ms: u64,
    ) -> Result<Log<S::Writer>> {
        let writer = self.context.storage.create(Object::Segment(id)).await?;
        let mut log = Log::begin(writer, self.beginning(id, start, time_ms))?;
        log.settle(log.end(), Durability::Synced).await?;
        log.note_synced(log.end());
        log.release()?;
        Ok(log)
    }

    pub(super) fn beginning(&self, segment: u64, start: u64, base_time_ms: u64) -> Beginning {
        Beginning {
            segment,
            start,
            base_time_ms,
            store: self.context.store_id,
            synced_upto: start,
        }
    }

    /// Switches to a new segment, unless the log has failed since `epoch`. Writers wait for the sync of the old one, so
    /// the caller has synced most of it before.
    ///
    /// # Errors
    /// The log has failed, and the caller has to start a repair.
    pub(crate) async fn rotate(&self, epoch: u64, cuts_full_log: bool) -> Result<()> {
        let (id, storage) = (self.context.new_id(), &self.context.storage);
        let writer = match storage.create(Object::Segment(id)).await {
            Ok(writer) => writer,
            Err(error) => {
                // The current segment is sound, and grows until this succeeds.
                tracing::warn!(%error, "cannot create a WAL segment");
                self.context.sleep(ROTATION_RETRY).await;
                return Ok(());
            }
        };
        let Some((start, previous_synced)) = self.switch_segment(id, writer, epoch) else {
            return storage.remove(vec![Object::Segment(id)]).await;
        };
        previous_synced.await?;
        let header_synced = {
            let mut tail = self.tail.lock();
            // After a rollback the repair cuts the previous segment, and finishes the rotation itself.
            let may_be_cut = cuts_full_log && tail.epoch != epoch;
            if tail.log.segment() != id || may_be_cut {
                return Ok(());
            }
            tail.log.note_synced(start);
            // Even if their writers have not noticed yet, a later rollback must keep the previous segment's entries.
            tail.durable_upto = tail.durable_upto.max(start);
            tail.previous = None;
            tail.log.write_header()?;
            tail.log
                .settle(start + HEADER_BYTES as u64, Durability::Synced)
        };
        self.context.notify();
        header_synced.await?;
        let mut tail = self.tail.lock();
        match tail.log.segment() == id {
            true => tail.log.release(),
            false => Ok(()),
        }
    }

    /// Makes a segment the current one. Returns its start and the sync of the previous one; `None` in another epoch.
    fn switch_segment(
        &self,
        id: u64,
        writer: S::Writer,
        epoch: u64,
    ) -> Option<(
        u64,
        impl Future<Output = Result<()>> + MaybeSend + use<S, R, T>,
    )> {
        let mut tail = self.tail.lock();
        if tail.epoch != epoch {
            return None;
        }
        let start = tail.log.end();
        let beginning = Beginning {
            synced_upto: tail.log.synced_upto(),
            ..self.beginning(id, start, tail.last_time_ms)
        };
        let previous = std::mem::replace(&mut tail.log, Log::prepare(writer, beginning));
        tail.segments.push_back(Segment { id, start });
        let synced = previous.settle(start, Durability::Synced);
        tail.previous = Some(previous);
        tail.debug_check();
        Some((start, synced))
    }

    pub(crate) fn end_rotation(&self) {
        self.tail.lock().is_rotating = false;
        self.context.notify();
    }

    /// Waits for a running rotation, which ends by itself whether it succeeds or not.
    pub(crate) async fn await_rotation(&self) {
        let has_ended = || (!self.tail.lock().is_rotating).then_some(());
        self.context.wait_until(has_ended).await;
    }

    /// Waits until all segments can be copied: a new one cannot before its header is synced.
    pub(crate) async fn await_copyable(&self) -> Result<()> {
        let check = || {
            let tail = self.tail.lock();
            if !tail.log.is_held() {
                return Some(Ok(()));
            }
            let repairing = || self.context.health.stopped().filter(|_| tail.is_repairing);
            tail.broken.clone().or_else(repairing).map(Err)
        };
        self.context.wait_until(check).await
    }

    /// Ends the use of the segments before `first`. Retains about `max_bytes` of them, and returns the rest for removal.
    pub(crate) fn drop_segments_before(&self, first: u64, max_bytes: u64) -> Vec<Object> {
        let tail = &mut *self.tail.lock();
        let first = first.min(tail.log.segment());
        while let Some(oldest) = tail.segments.pop_front_if(|oldest| oldest.id < first) {
            tail.retained.push_back(oldest);
        }
        let end = tail.segments.front().map_or(0, |first| first.start);
        let is_beyond = |oldest: &mut Segment| end.saturating_sub(oldest.start) >= max_bytes;
        std::iter::from_fn(|| tail.retained.pop_front_if(is_beyond))
            .map(|oldest| Object::Segment(oldest.id))
            .collect()
    }
}
