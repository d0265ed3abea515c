//! The log as it is read when a store is opened: its segments, one after the other, as one run of records.

use super::{Segment, Wal};
use crate::log::{Expected, Replayed, SegmentEnd, SegmentReader};
use crate::lsm::manifest::LogPosition;
use crate::{Object, Result, Runtime, Storage};

/// The records of all segments, in order. Each segment is checked against what the one before says.
pub(crate) struct WalReader<'a, S: Storage, R: Runtime, T> {
    wal: &'a Wal<S, R, T>,
    /// Those not opened yet.
    left: &'a [u64],
    /// What is known to be synced.
    watermark: LogPosition,
    open: Option<(u64, SegmentReader<S::Reader>)>,
    before: Option<(u64, SegmentEnd)>,
}

impl<'a, S: Storage, R: Runtime, T> WalReader<'a, S, R, T> {
    pub(crate) fn new(wal: &'a Wal<S, R, T>, segments: &'a [u64], watermark: LogPosition) -> Self {
        Self {
            wal,
            left: segments,
            watermark,
            open: None,
            before: None,
        }
    }

    /// The next record and the segment that it lies in.
    pub(crate) async fn next(&mut self) -> Result<Option<(u64, Replayed)>> {
        loop {
            if let Some((segment, reader)) = &mut self.open
                && let Some(replayed) = reader.next().await?
            {
                return Ok(Some((*segment, replayed)));
            }
            self.end_segment();
            let Some((&segment, left)) = self.left.split_first() else {
                return Ok(None);
            };
            self.left = left;
            self.open_segment(segment).await?;
        }
    }

    /// The last segment and how it ended, if there is any.
    pub(crate) fn end(self) -> Option<(u64, SegmentEnd)> {
        self.before
    }

    async fn open_segment(&mut self, segment: u64) -> Result<()> {
        let before = self.before.as_ref().map(|(_, end)| end);
        let expected = Expected {
            segment,
            store: self.wal.context.store_id,
            start: before.map(|end| end.position),
            synced_upto: before.map_or(0, |end| end.synced_upto),
            synced_offset: if self.watermark.segment == segment {
                self.watermark.offset
            } else {
                0
            },
            last: self.left.is_empty(),
        };
        let reader = self
            .wal
            .context
            .storage
            .open(Object::Segment(segment))
            .await?;
        let reader = SegmentReader::open(reader, expected).await?;
        self.wal.tail.lock().segments.push_back(Segment {
            id: segment,
            start: reader.start(),
        });
        self.open = Some((segment, reader));
        Ok(())
    }

    fn end_segment(&mut self) {
        let Some((segment, reader)) = self.open.take() else {
            return;
        };
        let end = reader.finish();
        if let Some(cut) = &end.cut {
            let (offset, discarded_bytes, why) = (cut.offset, cut.bytes, &cut.why);
            tracing::warn!(
                segment,
                offset,
                discarded_bytes,
                why,
                "truncated a torn WAL tail; any writes after this offset are lost"
            );
            self.wal.cuts.lock().push(cut.clone());
        }
        self.before = Some((segment, end));
    }
}
