//! Creates, rotates and drops WAL segments.

use std::collections::VecDeque;
use std::time::Duration;

use super::{Segment, Wal, WalAppendEnd, WalGuard};
use crate::log::{HEADER_BYTES, SegmentEnd, SegmentStart, SegmentWriter};
use crate::lsm::manifest::LogPosition;
use crate::storage::Durability;
use crate::{MaybeSend, Object, Result, Runtime, Storage};

/// The delay after a failure to create a segment.
const ROTATION_RETRY_DELAY: Duration = Duration::from_secs(1);

impl<S: Storage, R: Runtime, T> WalGuard<'_, S, R, T> {
    /// Returns the live segments, oldest first.
    pub(crate) fn segments(&self) -> &VecDeque<Segment> {
        &self.tail.segments
    }

    pub(crate) fn current_segment(&self) -> Segment {
        Segment::of(&self.tail.log)
    }

    /// Returns the oldest segment with data after `position`. This also applies during a repair: until the last memtable is
    /// flushed, the newer memtables' acknowledged entries exist only in these segments.
    pub(crate) fn segment_after(&self, position: u64) -> u64 {
        let mut newest_first = self.tail.segments.iter().rev();
        let containing = newest_first.find(|segment| segment.start <= position);
        containing.map_or(self.tail.log.segment(), |segment| segment.id)
    }

    /// Whether the current segment has any record.
    pub(crate) fn has_records(&self) -> bool {
        self.tail.log.bytes() > HEADER_BYTES as u64
    }

    /// Whether all entries are applied, and neither a rotation nor a repair is running.
    pub(crate) fn is_idle(&self) -> bool {
        self.tail.pending.is_empty() && !self.tail.is_rotating && !self.tail.is_repairing
    }

    /// Returns whether the caller must run [`Wal::rotate`] and [`Wal::end_rotation`]: `false` during a rotation or repair.
    pub(crate) fn begin_rotation(&mut self) -> bool {
        let can_begin = !self.tail.is_rotating && !self.tail.is_repairing;
        self.tail.is_rotating |= can_begin;
        can_begin
    }

    /// The synced offset in the current segment, for recording in the manifest.
    pub(crate) fn watermark(&self) -> Option<LogPosition> {
        let log = &self.tail.log;
        (log.synced_upto() > log.start()).then(|| LogPosition {
            segment: log.segment(),
            offset: log.synced_upto() - log.start(),
        })
    }

    /// The position up to which the WAL is durable.
    pub(crate) fn durable(&self) -> WalAppendEnd {
        WalAppendEnd {
            epoch: self.tail.epoch,
            position: self.tail.durable_upto,
        }
    }

    /// The position up to which the WAL is synced.
    pub(crate) fn synced_upto(&self) -> u64 {
        self.tail.log.synced_upto()
    }

    /// The start position of the oldest segment, including retained ones.
    pub(crate) fn oldest_position(&self) -> u64 {
        let oldest = self.tail.retained.front().or(self.tail.segments.front());
        oldest.map_or(0, |oldest| oldest.start)
    }

    /// The size of the retained segments.
    pub(crate) fn retained_bytes(&self) -> u64 {
        let end = self.tail.segments.front().map_or(0, |first| first.start);
        end.saturating_sub(self.oldest_position())
    }

    /// Returns the live or retained segment with the durable record at `position`, and the end of its durable part.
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

    /// Returns each segment with its end position, capped at `limit`.
    pub(crate) fn segments_upto(&self, limit: u64) -> Vec<(Segment, u64)> {
        let segments = self.tail.segments.iter().copied();
        let ends = segments.clone().skip(1).map(|next| next.start.min(limit));
        segments.zip(ends.chain([limit])).collect()
    }
}

impl<S: Storage, R: Runtime, T> Wal<S, R, T> {
    /// Reopens the last segment after replay.
    pub(crate) async fn reopen_segment(
        &self,
        id: u64,
        end: &SegmentEnd,
    ) -> Result<SegmentWriter<S::Writer>> {
        let storage = &self.context.storage;
        let writer = storage.resume(Object::Segment(id), end.bytes).await?;
        let mut log = SegmentWriter::resume(writer, id, end);
        // Sync entries that were only written before the restart, since they become visible now.
        log.persist(log.end(), Durability::Synced).await?;
        log.mark_synced(log.end());
        Ok(log)
    }

    /// Creates and syncs a segment without a predecessor.
    pub(crate) async fn create_segment(
        &self,
        id: u64,
        start: u64,
        time_ms: u64,
    ) -> Result<SegmentWriter<S::Writer>> {
        let writer = self.context.storage.create(Object::Segment(id)).await?;
        let mut log = SegmentWriter::begin(writer, self.segment_start(id, start, time_ms))?;
        log.persist(log.end(), Durability::Synced).await?;
        log.mark_synced(log.end());
        log.release()?;
        Ok(log)
    }

    pub(super) fn segment_start(&self, segment: u64, start: u64, time_ms: u64) -> SegmentStart {
        SegmentStart {
            segment,
            start,
            base_time_ms: time_ms,
            store_id: self.context.store_id,
            synced_upto: start,
        }
    }

    /// Switches to a new segment, unless the WAL has failed since `epoch`. Writers wait for the old segment's sync, so the
    /// caller syncs most of it beforehand.
    ///
    /// # Errors
    /// The WAL has failed, and the caller must start a repair.
    pub(crate) async fn rotate(&self, epoch: u64, truncates_full_log: bool) -> Result<()> {
        let (id, storage) = (self.context.new_id(), &self.context.storage);
        let writer = match storage.create(Object::Segment(id)).await {
            Ok(writer) => writer,
            Err(error) => {
                // The current segment is intact, and keeps growing until a rotation succeeds.
                tracing::warn!(%error, "cannot create a WAL segment");
                self.context.sleep(ROTATION_RETRY_DELAY).await;
                return Ok(());
            }
        };
        let Some((start, previous_synced)) = self.switch_segment(id, writer, epoch) else {
            return storage.remove(vec![Object::Segment(id)]).await;
        };
        previous_synced.await?;
        let header_synced = {
            let mut tail = self.tail.lock();
            // After a rollback, the repair truncates the previous segment and completes the rotation itself.
            let may_be_truncated = truncates_full_log && tail.epoch != epoch;
            if tail.log.segment() != id || may_be_truncated {
                return Ok(());
            }
            tail.log.mark_synced(start);
            // A later rollback must keep the previous segment's entries, even if their writers have not been woken yet.
            tail.durable_upto = tail.durable_upto.max(start);
            tail.previous = None;
            tail.log.write_header()?;
            let header_end = start + HEADER_BYTES as u64;
            tail.log.persist(header_end, Durability::Synced)
        };
        self.context.notify();
        header_synced.await?;
        let mut tail = self.tail.lock();
        match tail.log.segment() == id {
            true => tail.log.release(),
            false => Ok(()),
        }
    }

    /// Makes segment `id` current. Returns its start and a future that syncs the previous one, or `None` if the epoch has
    /// changed.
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
        let header = SegmentStart {
            synced_upto: tail.log.synced_upto(),
            ..self.segment_start(id, start, tail.last_time_ms)
        };
        let previous = std::mem::replace(&mut tail.log, SegmentWriter::prepare(writer, header));
        tail.segments.push_back(Segment { id, start });
        let synced = previous.persist(start, Durability::Synced);
        tail.previous = Some(previous);
        tail.debug_check();
        Some((start, synced))
    }

    pub(crate) fn end_rotation(&self) {
        self.tail.lock().is_rotating = false;
        self.context.notify();
    }

    /// Waits for any running rotation to end, successfully or not.
    pub(crate) async fn await_rotation(&self) {
        let has_ended = || (!self.tail.lock().is_rotating).then_some(());
        self.context.wait_until(has_ended).await;
    }

    /// Waits until all segments can be copied, which requires a new segment's header to be synced.
    pub(crate) async fn await_copyable(&self) -> Result<()> {
        let check = || {
            let tail = self.tail.lock();
            if !tail.log.is_buffering() {
                return Some(Ok(()));
            }
            let health = &self.context.health;
            let repairing = || health.read_only_error().filter(|_| tail.is_repairing);
            tail.fatal_error.clone().or_else(repairing).map(Err)
        };
        self.context.wait_until(check).await
    }

    /// Retires the segments before `first`. Retains about `max_bytes` of them, and returns the rest for removal.
    pub(crate) fn drop_segments_before(&self, first: u64, max_bytes: u64) -> Vec<Object> {
        let tail = &mut *self.tail.lock();
        let first = first.min(tail.log.segment());
        while let Some(oldest) = tail.segments.pop_front_if(|oldest| oldest.id < first) {
            tail.retained.push_back(oldest);
        }
        let end = tail.segments.front().map_or(0, |first| first.start);
        let is_excess = |oldest: &mut Segment| end.saturating_sub(oldest.start) >= max_bytes;
        std::iter::from_fn(|| tail.retained.pop_front_if(is_excess))
            .map(|oldest| Object::Segment(oldest.id))
            .collect()
    }
}
