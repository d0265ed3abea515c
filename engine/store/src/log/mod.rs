//! A store's single log, which serves as both the LSM tree's write-ahead log and the ring's replication log.
//!
//! The log is a sequence of segments. A position counts bytes across all of them, including headers, so a watermark is one
//! number. A segment is fully synced before its successor is written, so only the last can have a torn tail.
//!
//! This module encodes, appends and replays. The store decides when to sync, rotate and repair.

#[doc(hidden)]
pub mod fuzz;
mod record;
mod replay;
mod segment;
mod tail_scan;

use crate::storage::{Durability, MaybeSend, Writer};
use crate::{Error, ErrorKind, Object, Result};

pub use record::{LogKind, LogRecord};
pub(crate) use replay::{
    ExpectedSegment, ReplayedRecord, SegmentEnd, SegmentReader, is_uninitialised,
};
pub use replay::{TornTail, TornTail as Cut};
pub(crate) use segment::HEADER_BYTES;
use segment::SegmentHeader;

/// The maximum payload size of one record.
pub(crate) const MAX_PAYLOAD_BYTES: usize = record::MAX_BODY_BYTES - 64;

/// Appends records to one WAL segment.
pub(crate) struct SegmentWriter<W> {
    /// `None` while the log is being replayed.
    writer: Option<W>,
    segment: u64,
    /// Position of the segment's first byte.
    start: u64,
    /// Bytes appended to the segment so far.
    bytes: u64,
    base_time_ms: u64,
    /// Position up to which everything is known to be synced.
    synced_upto: u64,
    /// The highest watermark written to a record of this segment.
    logged_watermark: u64,
    /// Whether records stay in `buffer` until [`Self::release`].
    is_buffering: bool,
    /// The header, until it is written.
    header: Option<[u8; HEADER_BYTES]>,
    buffer: Vec<u8>,
}

/// The parameters of a new segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SegmentStart {
    pub segment: u64,
    pub start: u64,
    pub base_time_ms: u64,
    pub store_id: u128,
    /// Position up to which the log is known to be synced.
    pub synced_upto: u64,
}

impl<W: Writer> SegmentWriter<W> {
    /// Returns a placeholder for use during replay. Appends to it fail.
    pub(crate) fn unopened(segment: u64) -> Self {
        Self {
            writer: None,
            segment,
            start: 0,
            bytes: 0,
            base_time_ms: 0,
            synced_upto: 0,
            logged_watermark: 0,
            is_buffering: true,
            header: None,
            buffer: Vec::new(),
        }
    }

    /// Begins a segment in a new object, and writes its header; a header implies that the previous segment is complete.
    /// Appended records are buffered until [`Self::release`]. By then the header must be synced, so that a missing header
    /// implies that nothing was acknowledged, and so must the previous segment, so that only the last can have a torn tail.
    pub(crate) fn begin(writer: W, params: SegmentStart) -> Result<Self> {
        let mut log = Self::prepare(writer, params);
        log.write_header()?;
        Ok(log)
    }

    /// Like [`Self::begin`], for a segment with a predecessor. Nothing may reach the storage until the predecessor is
    /// synced; call [`Self::write_header`] then.
    pub(crate) fn prepare(writer: W, params: SegmentStart) -> Self {
        let header = SegmentHeader {
            segment: params.segment,
            start: params.start,
            base_time_ms: params.base_time_ms,
            store_id: params.store_id,
        };
        Self {
            writer: Some(writer),
            segment: params.segment,
            start: params.start,
            bytes: HEADER_BYTES as u64,
            base_time_ms: params.base_time_ms,
            synced_upto: params.synced_upto,
            logged_watermark: 0,
            is_buffering: true,
            header: Some(header.encode()),
            buffer: Vec::new(),
        }
    }

    /// Passes the header to the writer, unless it was already written.
    pub(crate) fn write_header(&mut self) -> Result<()> {
        if let Some(header) = self.header.take() {
            self.writer()?.append(&header)?;
        }
        Ok(())
    }

    /// Whether records are being buffered. Until they are released, [`Self::persist`] covers only the header.
    pub(crate) fn is_buffering(&self) -> bool {
        self.is_buffering
    }

    /// Passes the buffered records to the writer, and stops buffering.
    pub(crate) fn release(&mut self) -> Result<()> {
        self.is_buffering = false;
        let held = std::mem::take(&mut self.buffer);
        if !held.is_empty() {
            self.writer()?.append(&held)?;
        }
        Ok(())
    }

    /// Resumes appending after the valid prefix of a replayed segment.
    pub(crate) fn resume(writer: W, segment: u64, end: &SegmentEnd) -> Self {
        Self {
            writer: Some(writer),
            ..Self::without_writer(segment, end)
        }
    }

    /// Like [`Self::resume`], but has no writer until [`Self::reset_writer`] supplies one.
    pub(crate) fn without_writer(segment: u64, end: &SegmentEnd) -> Self {
        Self {
            start: end.position - end.bytes,
            bytes: end.bytes,
            base_time_ms: end.base_time_ms,
            synced_upto: end.synced_upto,
            is_buffering: false,
            ..Self::unopened(segment)
        }
    }

    /// Continues with a new writer of the same segment, which has been truncated to `bytes`.
    pub(crate) fn reset_writer(&mut self, writer: W, bytes: u64) {
        self.writer = Some(writer);
        self.bytes = bytes;
        self.synced_upto = self.synced_upto.min(self.end());
        self.logged_watermark = 0;
    }

    /// Appends a record and returns the position after it. Never blocks.
    pub(crate) fn append(&mut self, record: &LogRecord<'_>) -> Result<u64> {
        self.stage(record);
        self.write_staged()
    }

    /// Encodes a record and returns the position after it. [`Self::write_staged`] must follow before any other call.
    #[inline]
    pub(crate) fn stage(&mut self, record: &LogRecord<'_>) -> u64 {
        let frame = record::FramePosition {
            position: self.end(),
            base_time_ms: self.base_time_ms,
        };
        let before = self.buffer.len();
        let watermark = (self.synced_upto > self.logged_watermark).then_some(self.synced_upto);
        self.logged_watermark = self.synced_upto;
        record::encode(record, frame, watermark, &mut self.buffer);
        self.bytes += (self.buffer.len() - before) as u64;
        self.end()
    }

    /// Passes the staged records to the writer, all or none, and returns the position after them.
    pub(crate) fn write_staged(&mut self) -> Result<u64> {
        if self.is_buffering || self.buffer.is_empty() {
            return Ok(self.end());
        }
        self.bytes -= self.buffer.len() as u64;
        let appended = match &mut self.writer {
            Some(writer) => writer.append(&self.buffer),
            None => Err(not_open_error(self.segment)),
        };
        self.buffer.clear();
        // Do not retain the buffer of a rare huge record.
        if self.buffer.capacity() > 1 << 20 {
            self.buffer = Vec::new();
        }
        self.bytes = appended.map_err(|error| error.on(Object::Segment(self.segment)))?;
        Ok(self.end())
    }

    /// Returns a future that completes once everything up to `position`, in this segment, has the durability `level`.
    pub(crate) fn persist(
        &self,
        position: u64,
        level: Durability,
    ) -> impl Future<Output = Result<()>> + MaybeSend + use<W> {
        let writer = self.writer.as_ref();
        let future = writer
            .ok_or_else(|| not_open_error(self.segment))
            .map(|writer| writer.settle(position.saturating_sub(self.start), level));
        async move { future?.await }
    }

    fn writer(&mut self) -> Result<&mut W> {
        let writer = self.writer.as_mut();
        writer.ok_or_else(|| not_open_error(self.segment))
    }

    /// Records a successful sync. Later records carry it as their watermark.
    pub(crate) fn mark_synced(&mut self, position: u64) {
        self.synced_upto = self.synced_upto.max(position);
    }

    /// Position after the last record.
    pub(crate) fn end(&self) -> u64 {
        self.start + self.bytes
    }

    pub(crate) fn start(&self) -> u64 {
        self.start
    }

    /// Bytes appended to this segment, including its header.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn segment(&self) -> u64 {
        self.segment
    }

    pub(crate) fn synced_upto(&self) -> u64 {
        self.synced_upto
    }
}

fn not_open_error(segment: u64) -> Error {
    let detail = "replay is still in progress";
    Error::new(ErrorKind::Closed, "appending to the WAL", detail).on(Object::Segment(segment))
}
