//! Reads all WAL segments as one sequence of records when a store is opened.

use super::{Segment, Wal};
use crate::log::{ExpectedSegment, ReplayedRecord, SegmentEnd, SegmentReader};
use crate::lsm::manifest::LogPosition;
use crate::{Object, Result, Runtime, Storage};

/// Iterates over the records of all segments in order, validating each segment against its predecessor.
pub(crate) struct WalReader<'a, S: Storage, R: Runtime, T> {
    wal: &'a Wal<S, R, T>,
    /// The segments that have not been opened yet.
    remaining: &'a [u64],
    /// The position up to which the WAL is known to be synced.
    watermark: LogPosition,
    current: Option<(u64, SegmentReader<S::Reader>)>,
    previous: Option<(u64, SegmentEnd)>,
}

impl<'a, S: Storage, R: Runtime, T> WalReader<'a, S, R, T> {
    pub(crate) fn new(wal: &'a Wal<S, R, T>, segments: &'a [u64], watermark: LogPosition) -> Self {
        Self {
            wal,
            remaining: segments,
            watermark,
            current: None,
            previous: None,
        }
    }

    /// Returns the next record, with its segment's ID.
    pub(crate) async fn next(&mut self) -> Result<Option<(u64, ReplayedRecord)>> {
        loop {
            if let Some((segment, reader)) = &mut self.current
                && let Some(replayed) = reader.next().await?
            {
                return Ok(Some((*segment, replayed)));
            }
            self.end_segment();
            let Some((&segment, remaining)) = self.remaining.split_first() else {
                return Ok(None);
            };
            self.remaining = remaining;
            self.open_segment(segment).await?;
        }
    }

    /// Returns the ID and end state of the last segment, if there is one.
    pub(crate) fn end(self) -> Option<(u64, SegmentEnd)> {
        self.previous
    }

    async fn open_segment(&mut self, segment: u64) -> Result<()> {
        let context = &self.wal.context;
        let previous = self.previous.as_ref().map(|(_, end)| end);
        let watermark = Some(self.watermark).filter(|watermark| watermark.segment == segment);
        let expected = ExpectedSegment {
            segment,
            store_id: context.store_id,
            start: previous.map(|end| end.position),
            synced_upto: previous.map_or(0, |end| end.synced_upto),
            synced_offset: watermark.map_or(0, |watermark| watermark.offset),
            is_last: self.remaining.is_empty(),
        };
        let reader = context.storage.open(Object::Segment(segment)).await?;
        let reader = SegmentReader::open(reader, expected).await?;
        self.wal.tail.lock().segments.push_back(Segment {
            id: segment,
            start: reader.start(),
        });
        self.current = Some((segment, reader));
        Ok(())
    }

    fn end_segment(&mut self) {
        let Some((segment, reader)) = self.current.take() else {
            return;
        };
        let end = reader.finish();
        if let Some(cut) = &end.torn_tail {
            tracing::warn!(
                segment,
                offset = cut.offset,
                discarded_bytes = cut.bytes,
                why = &cut.why,
                "truncated a torn WAL tail; any writes after this offset are lost"
            );
            self.wal.truncations.lock().push(cut.clone());
        }
        self.previous = Some((segment, end));
    }
}
