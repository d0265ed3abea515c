//! Replays segments after a restart, and distinguishes a torn tail from corruption.
//!
//! A torn tail consists of bytes left by a crash that were never acknowledged as durable. Any other invalid data is
//! corruption, which is reported with its segment and offset. The watermark distinguishes them: the first record after each
//! sync carries the synced position, and so does the manifest. Bytes below a watermark were synced, as was every segment
//! that has a successor.

use bytes::{Buf, Bytes};

use super::LogKind;
use super::record::{DecodeError, FramePosition, PREFIX_BYTES, decode};
use super::segment::{HEADER_BYTES, SegmentHeader};
use super::tail_scan::TailScanner;
use crate::{Error, ErrorKind, Object, Reader, Result};

/// The read size. It is large because replay is sequential, and each read may be a transaction.
const READ_BYTES: u64 = 1 << 20;

/// A torn tail: bytes that a crash left after the last complete record, and that were truncated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// The ID of the truncated segment.
    pub segment: u64,
    /// The offset at which the segment was truncated.
    pub offset: u64,
    /// The number of bytes discarded, excluding trailing zeroes.
    pub bytes: u64,
    /// The reason why the data at `offset` was invalid.
    pub why: String,
}

/// The expected properties of a segment, against which replay validates it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ExpectedSegment {
    pub segment: u64,
    pub store_id: u128,
    /// Position of the segment's first byte, if known from the previous segment.
    pub start: Option<u64>,
    /// Position up to which the log is known to be durable. Invalid data below it is corruption.
    pub synced_upto: u64,
    /// Offset in this segment up to which it is known to be durable.
    pub synced_offset: u64,
    /// Whether this is the last segment, which may have a torn tail.
    pub is_last: bool,
}

/// A record read from the WAL, with an owned payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplayedRecord {
    pub kind: LogKind,
    pub range: u32,
    pub term: u64,
    pub index: u64,
    pub time_ms: u64,
    pub seed: u64,
    pub payload: Bytes,
    /// Position after the record.
    pub position: u64,
}

/// The state at the end of a replayed segment.
#[derive(Debug)]
pub(crate) struct SegmentEnd {
    /// Length of the segment's valid prefix, or 0 if even its header is invalid.
    pub bytes: u64,
    /// Position after the segment's last record.
    pub position: u64,
    pub base_time_ms: u64,
    /// The highest watermark seen.
    pub synced_upto: u64,
    pub torn_tail: Option<TornTail>,
}

/// Whether a segment was created, but none of it, not even its header, was ever acknowledged as durable. Such a segment
/// does not count as a successor: the previous one may still have a torn tail.
pub(crate) async fn is_uninitialised<R: Reader>(
    reader: &R,
    segment: u64,
    store_id: u128,
) -> Result<bool> {
    let bytes = match reader.len().min(READ_BYTES) {
        0 => return Ok(true),
        len => reader.read_at(0, len as u32).await?,
    };
    if SegmentHeader::decode(&bytes, segment, store_id)?.is_some() {
        return Ok(false);
    }
    let after_header = bytes.get(HEADER_BYTES..).unwrap_or_default();
    Ok(is_zeroed(after_header))
}

/// Whether all bytes are zero. No early exit, so that it is vectorised: a segment may end in megabytes of zeroes.
fn is_zeroed(bytes: &[u8]) -> bool {
    bytes.iter().fold(0, |bits, byte| bits | byte) == 0
}

/// Reads the records of one segment.
pub(crate) struct SegmentReader<R> {
    reader: R,
    expected: ExpectedSegment,
    header: SegmentHeader,
    /// Buffered bytes of the segment, starting at `offset`.
    buffer: Bytes,
    offset: u64,
    synced_upto: u64,
    read_bytes: u64,
    end: Option<SegmentEnd>,
}

impl<R: Reader> SegmentReader<R> {
    pub(crate) async fn open(reader: R, expected: ExpectedSegment) -> Result<Self> {
        let bytes = match reader.len().min(HEADER_BYTES as u64) {
            0 => Bytes::new(),
            len => reader.read_at(0, len as u32).await?,
        };
        let header = SegmentHeader::decode(&bytes, expected.segment, expected.store_id)?;
        let mut this = Self {
            reader,
            expected,
            header: header.unwrap_or(SegmentHeader {
                segment: expected.segment,
                start: expected.start.unwrap_or(0),
                base_time_ms: 0,
                store_id: expected.store_id,
            }),
            buffer: Bytes::new(),
            offset: HEADER_BYTES as u64,
            synced_upto: expected.synced_upto,
            read_bytes: READ_BYTES,
            end: None,
        };
        match header {
            Some(header) => {
                this.check_start(header.start)?;
                let synced = header.start + expected.synced_offset;
                this.synced_upto = this.synced_upto.max(synced);
            }
            None => this.end_without_header().await?,
        }
        Ok(this)
    }

    fn check_start(&self, start: u64) -> Result<()> {
        match self.expected.start {
            Some(expected) if expected != start => Err(self.corrupt(
                0,
                format!(
                    "segment starts at position {start}, but the previous one ends at {expected}"
                ),
            )),
            _ => Ok(()),
        }
    }

    /// Handles a missing header. It is synced before any record is acknowledged, so the rest of the segment must be empty.
    async fn end_without_header(&mut self) -> Result<()> {
        let durable =
            self.expected.synced_upto > self.header.start || self.expected.synced_offset > 0;
        if !self.expected.is_last || durable || !self.is_zeroed_from(HEADER_BYTES as u64).await? {
            return Err(self.corrupt(0, "invalid segment header".into()));
        }
        self.end = Some(SegmentEnd {
            bytes: 0,
            position: self.header.start,
            base_time_ms: 0,
            synced_upto: self.synced_upto,
            torn_tail: None,
        });
        Ok(())
    }

    /// Seeks to the record at `position`, and reads `read_bytes` at a time from there.
    pub(crate) fn seek(&mut self, position: u64, read_bytes: u64) {
        let offset = position.saturating_sub(self.header.start);
        self.offset = offset.max(HEADER_BYTES as u64);
        (self.buffer, self.read_bytes) = (Bytes::new(), read_bytes);
    }

    /// Returns the next record, or `None` at the end. [`Self::finish`] then describes how the segment ended.
    pub(crate) async fn next(&mut self) -> Result<Option<ReplayedRecord>> {
        while self.end.is_none() {
            match decode(&self.buffer, self.frame_position()) {
                Ok(decoded) => {
                    let (bytes, record) = (decoded.bytes, decoded.record);
                    self.synced_upto = self.synced_upto.max(decoded.synced_upto);
                    let replayed = ReplayedRecord {
                        payload: self.buffer.slice(bytes - record.payload.len()..bytes),
                        kind: record.kind,
                        range: record.range,
                        term: record.term,
                        index: record.index,
                        time_ms: record.time_ms,
                        seed: record.seed,
                        position: self.header.start + self.offset + bytes as u64,
                    };
                    self.buffer.advance(bytes);
                    self.offset += bytes as u64;
                    return Ok(Some(replayed));
                }
                Err(DecodeError::UnknownKind(kind)) => return Err(self.unknown_kind(kind)),
                Err(error) => {
                    let needed = match error {
                        DecodeError::Incomplete(needed) => needed,
                        _ => PREFIX_BYTES,
                    };
                    if !self.refill(needed as u64).await? {
                        self.finish_at(error).await?;
                    }
                }
            }
        }
        Ok(None)
    }

    /// Returns the segment's end state. Call it only after [`Self::next`] has returned `None`.
    pub(crate) fn finish(self) -> SegmentEnd {
        self.end.expect("next() has returned None")
    }

    /// Position of the segment's first byte.
    pub(crate) fn start(&self) -> u64 {
        self.header.start
    }

    fn frame_position(&self) -> FramePosition {
        FramePosition {
            position: self.header.start + self.offset,
            base_time_ms: self.header.base_time_ms,
        }
    }

    /// Buffers at least `needed` bytes from `offset`. Returns `false` if no further read is needed or possible.
    async fn refill(&mut self, needed: u64) -> Result<bool> {
        let available = self.reader.len().saturating_sub(self.offset);
        let buffered = self.buffer.len() as u64;
        if buffered >= needed || buffered >= available {
            return Ok(false);
        }
        let len = needed.max(self.read_bytes).min(available);
        self.buffer = self.reader.read_at(self.offset, len as u32).await?;
        Ok(true)
    }

    /// Classifies the first undecodable record as a clean end, a torn tail or corruption.
    async fn finish_at(&mut self, error: DecodeError) -> Result<()> {
        let position = self.header.start + self.offset;
        let blank = error == DecodeError::Zeroed && self.is_zeroed_from(self.offset).await?;
        let reason = match error {
            DecodeError::Zeroed => "gap between records",
            DecodeError::Incomplete(_) => "incomplete last record",
            DecodeError::Corrupt(reason) => reason,
            DecodeError::UnknownKind(_) => "unknown record type",
        };
        let was_synced = position < self.synced_upto
            || (!blank && (!self.expected.is_last || self.has_later_watermark().await?));
        if was_synced {
            return Err(self.corrupt(self.offset, format!("{reason} in synced data")));
        }
        let at_end = self.offset >= self.reader.len();
        let torn_tail = match blank || at_end {
            true => None,
            false => Some(TornTail {
                segment: self.expected.segment,
                offset: self.offset,
                bytes: self.written_end().await? - self.offset,
                why: reason.into(),
            }),
        };
        self.end = Some(SegmentEnd {
            bytes: self.offset,
            position,
            base_time_ms: self.header.base_time_ms,
            synced_upto: self.synced_upto,
            torn_tail,
        });
        Ok(())
    }

    /// Whether a valid record after the invalid bytes proves that they had been synced.
    async fn has_later_watermark(&self) -> Result<bool> {
        let available = self.reader.len().saturating_sub(self.offset);
        let len = u32::try_from(available).unwrap_or(u32::MAX);
        let rest = self.reader.read_at(self.offset, len).await?;
        let frame = self.frame_position();
        Ok(TailScanner::new(&rest, frame).has_watermark_past(frame.position))
    }

    /// Returns the offset after the last non-zero byte at or after `self.offset`. The rest is preallocated space.
    async fn written_end(&self) -> Result<u64> {
        let mut end = self.reader.len();
        while end > self.offset {
            let start = end.saturating_sub(READ_BYTES).max(self.offset);
            let bytes = self.reader.read_at(start, (end - start) as u32).await?;
            if let Some(last) = bytes.iter().rposition(|&byte| byte != 0) {
                return Ok(start + last as u64 + 1);
            }
            end = start;
        }
        Ok(self.offset)
    }

    async fn is_zeroed_from(&self, mut offset: u64) -> Result<bool> {
        while offset < self.reader.len() {
            let len = READ_BYTES.min(self.reader.len() - offset);
            let bytes = self.reader.read_at(offset, len as u32).await?;
            if !is_zeroed(&bytes) {
                return Ok(false);
            }
            offset += len;
        }
        Ok(true)
    }

    fn unknown_kind(&self, kind: u8) -> Error {
        let detail = format!("unknown record type {kind}; upgrade to open this store");
        self.corrupt(self.offset, detail)
            .into_kind(ErrorKind::Newer)
    }

    fn corrupt(&self, offset: u64, detail: String) -> Error {
        Error::corrupt("replaying the WAL", detail)
            .on(Object::Segment(self.expected.segment))
            .at(offset)
    }
}
