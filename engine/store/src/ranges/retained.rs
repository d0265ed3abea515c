//! Reads a range's applied entries back from the log, for replicas that lag.
//!
//! Segments that a flush has made unnecessary are retained up to a budget. The manifest does not name them, so they are
//! removed when the store is opened next.
//! They only save sending a snapshot, which does not justify indexing them after a restart.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::table::Terms;
use super::{Machine, RangeCore, RangeDb};
use crate::db::Entry;
use crate::db::wal::Segment;
use crate::log::{Expected, LogKind, SegmentReader};
use crate::{Error, Object, Result, Runtime, Storage};

/// Retained segments take at most one part in this many of the space that would be free without them.
const FREE_SPACE_SHARE: u64 = 4;
/// About how much memory an entry takes besides its payload.
pub(super) const ENTRY_BYTES: usize = 64;
/// How much of a segment is read at a time.
const READ_BYTES: u64 = 128 << 10;

/// Which entries to read.
#[derive(Clone, Copy, Debug)]
pub struct LogRead {
    pub range: u32,
    pub from: u64,
    /// The last index that may be returned. It must be applied.
    pub upto: u64,
    /// The read ends once it has about this many bytes.
    pub max_bytes: usize,
    /// Nothing is read if the log has grown by more than this since the first entry.
    pub max_distance: u64,
}

/// Consecutive entries, at least one.
#[derive(Clone, Debug)]
pub struct LoggedEntries {
    /// The term of the entry before the first.
    pub term_before: u64,
    pub entries: Vec<Arc<Entry>>,
}

/// A read in progress.
struct Collected {
    read: LogRead,
    terms: Terms,
    entries: Vec<Arc<Entry>>,
    bytes: usize,
}

impl Collected {
    fn next_index(&self) -> u64 {
        self.read.from + self.entries.len() as u64
    }

    fn is_done(&self) -> bool {
        self.bytes >= self.read.max_bytes || self.next_index() > self.read.upto
    }
}

/// How many bytes of segments to retain now.
pub(super) async fn retention<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
) -> u64 {
    let wanted = core.layer.log_retention.load(Relaxed);
    if wanted == 0 {
        return 0;
    }
    let Ok(Some(free)) = core.context.storage.room().await else {
        return wanted;
    };
    wanted.min(free.saturating_add(core.wal.lock().retained_bytes()) / FREE_SPACE_SHARE)
}

impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// Sets how many bytes of the log are retained for [`Self::read_log`], from the next flush on.
    pub fn set_log_retention(&self, bytes: u64) {
        self.core.layer.log_retention.store(bytes, Relaxed);
    }

    /// How many bytes of the log are retained only for that.
    pub fn retained_log_bytes(&self) -> u64 {
        self.core.wal.lock().retained_bytes()
    }

    /// Frees them if `error` reports a full disk.
    pub async fn drop_retained_if_full(&self, error: &Error) {
        self.core.drop_retained_if_full(error).await;
    }

    /// Reads applied entries from the log. `None` if it no longer has the first one.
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
        let mut collected = Collected {
            read,
            terms,
            entries: Vec::new(),
            bytes: 0,
        };
        while !collected.is_done() {
            let Some((segment, end)) = self.core.wal.lock().segment_at(position) else {
                break;
            };
            self.collect(segment, position..end, &mut collected).await?;
            position = end;
        }
        let entries = collected.entries;
        Ok((!entries.is_empty()).then_some(LoggedEntries {
            term_before,
            entries,
        }))
    }

    /// Adds the next entries that lie between these positions of a segment. Term and index identify an entry, which
    /// rules out those that were truncated later.
    async fn collect(
        &self,
        segment: Segment,
        positions: std::ops::Range<u64>,
        collected: &mut Collected,
    ) -> Result<()> {
        let context = &self.core.context;
        let expected = Expected {
            segment: segment.id,
            store: context.store_id,
            start: Some(segment.start),
            synced_upto: 0,
            synced_offset: 0,
            last: true,
        };
        let reader = context.storage.open(Object::Segment(segment.id)).await?;
        let mut reader = SegmentReader::open(reader, expected).await?;
        reader.seek(positions.start, READ_BYTES);
        let mut yielded_at = positions.start;
        while let Some(record) = reader.next().await? {
            let is_next = matches!(record.kind, LogKind::Entry | LogKind::Config)
                && (record.range, record.index) == (collected.read.range, collected.next_index())
                && collected.terms.at(record.index) == Some(record.term);
            if is_next {
                collected.bytes += record.payload.len() + ENTRY_BYTES;
                collected.entries.push(Arc::new(Entry::of_record(&record)));
            }
            if collected.is_done() || record.position >= positions.end {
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
