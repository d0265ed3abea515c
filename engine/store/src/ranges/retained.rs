//! Reads a range's applied entries back from the WAL, for lagging replicas.
//!
//! Segments that a flush has made obsolete are retained up to a budget. The manifest does not list them, so they are
//! removed when the store is next opened. They only avoid sending a snapshot, which does not justify indexing them after a
//! restart.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::table::TermStarts;
use super::{Machine, RangeCore, RangeDb};
use crate::db::Entry;
use crate::db::wal::Segment;
use crate::log::{ExpectedSegment, LogKind, SegmentReader};
use crate::{Error, Object, Result, Runtime, Storage};

/// Retained segments may use at most the space that would be free without them, divided by this.
const FREE_SPACE_DIVISOR: u64 = 4;
/// The approximate memory that an entry takes besides its payload.
pub(super) const ENTRY_OVERHEAD_BYTES: usize = 64;
/// The size of each read from a segment.
const READ_BYTES: u64 = 128 << 10;

/// A request to read a range's entries from the WAL.
#[derive(Clone, Copy, Debug)]
pub struct LogRead {
    pub range: u32,
    pub from: u64,
    /// The last index that may be returned. It must be applied.
    pub upto: u64,
    /// The read ends once it has about this many bytes.
    pub max_bytes: usize,
    /// The read returns nothing if the WAL has grown by more than this many bytes since the first entry.
    pub max_distance: u64,
}

/// A non-empty sequence of consecutive entries read from the WAL.
#[derive(Clone, Debug)]
pub struct LoggedEntries {
    /// The term of the entry before the first.
    pub term_before: u64,
    pub entries: Vec<Arc<Entry>>,
}

/// The state of a [`LogRead`] in progress.
struct EntryCollector {
    read: LogRead,
    terms: TermStarts,
    entries: Vec<Arc<Entry>>,
    bytes: usize,
}

impl EntryCollector {
    fn next_index(&self) -> u64 {
        self.read.from + self.entries.len() as u64
    }

    fn is_done(&self) -> bool {
        self.bytes >= self.read.max_bytes || self.next_index() > self.read.upto
    }
}

/// Returns the current budget for retained WAL segments, in bytes.
pub(super) async fn retention_bytes<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
) -> u64 {
    let configured = core.layer.log_retention.load(Relaxed);
    if configured == 0 {
        return 0;
    }
    let Ok(Some(free)) = core.context.storage.room().await else {
        return configured;
    };
    configured.min(free.saturating_add(core.wal.lock().retained_bytes()) / FREE_SPACE_DIVISOR)
}

impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// Sets how many bytes of the WAL are retained for [`Self::read_log`], from the next flush on.
    pub fn set_log_retention(&self, bytes: u64) {
        self.core.layer.log_retention.store(bytes, Relaxed);
    }

    /// The size of the WAL segments that are retained only for [`Self::read_log`].
    pub fn retained_log_bytes(&self) -> u64 {
        self.core.wal.lock().retained_bytes()
    }

    /// Removes the retained WAL segments if `error` reports a full disk.
    pub async fn drop_retained_if_full(&self, error: &Error) {
        self.core.drop_retained_if_full(error).await;
    }

    /// Reads applied entries from the WAL. Returns `None` if the first one is no longer available.
    pub async fn read_log(&self, read: LogRead) -> Result<Option<LoggedEntries>> {
        let located = self.core.layer.table.lock().locate(read.range, read.from);
        let Some((mut position, terms)) = located else {
            return Ok(None);
        };
        let distance = self.core.wal.lock().end().position.saturating_sub(position);
        let term_before = terms.at(read.from.saturating_sub(1));
        let Some(term_before) = term_before.filter(|_| distance <= read.max_distance) else {
            return Ok(None);
        };
        let mut collector = EntryCollector {
            read,
            terms,
            entries: Vec::new(),
            bytes: 0,
        };
        while !collector.is_done() {
            let Some((segment, end)) = self.core.wal.lock().segment_at(position) else {
                break;
            };
            self.collect(segment, position..end, &mut collector).await?;
            position = end;
        }
        let entries = collector.entries;
        Ok((!entries.is_empty()).then_some(LoggedEntries {
            term_before,
            entries,
        }))
    }

    /// Collects the next entries within `positions` of a segment. Matching both term and index excludes entries that were
    /// later truncated.
    async fn collect(
        &self,
        segment: Segment,
        positions: std::ops::Range<u64>,
        collector: &mut EntryCollector,
    ) -> Result<()> {
        let context = &self.core.context;
        let expected = ExpectedSegment {
            segment: segment.id,
            store_id: context.store_id,
            start: Some(segment.start),
            synced_upto: 0,
            synced_offset: 0,
            is_last: true,
        };
        let reader = context.storage.open(Object::Segment(segment.id)).await?;
        let mut reader = SegmentReader::open(reader, expected).await?;
        reader.seek(positions.start, READ_BYTES);
        let mut yielded_at = positions.start;
        while let Some(record) = reader.next().await? {
            let is_next = matches!(record.kind, LogKind::Entry | LogKind::Config)
                && (record.range, record.index) == (collector.read.range, collector.next_index())
                && collector.terms.at(record.index) == Some(record.term);
            if is_next {
                collector.bytes += record.payload.len() + ENTRY_OVERHEAD_BYTES;
                let entry = Entry::from_record(&record);
                collector.entries.push(Arc::new(entry));
            }
            if collector.is_done() || record.position >= positions.end {
                break;
            }
            if record.position >= yielded_at + READ_BYTES {
                yielded_at = record.position;
                context.runtime.breathe().await;
            }
        }
        Ok(())
    }
}
