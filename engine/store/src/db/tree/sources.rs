//! The input cursors of a scan or compaction: memtable runs, level 0 SSTables and whole levels.

use super::view::View;
use crate::lsm::cursor::{Cursor, Direction, Position};
use crate::lsm::level_cursor::LevelCursor;
use crate::lsm::levels::{LEVELS, Span};
use crate::lsm::memtable::RunCursor;
use crate::lsm::range_deletes::RangeDeletes;
use crate::lsm::skip::SkipDeleted;
use crate::lsm::sstable::{CursorOptions, TableCursor};
use crate::record::{MAX_SEQ, RangeDelete, Record};
use crate::{Reader, Result, Storage};

/// A cursor over one memtable run, SSTable or level.
pub enum Source<R: Reader> {
    Run(RunCursor),
    Table(SkipDeleted<TableCursor<R>>),
    Level(SkipDeleted<LevelCursor<R>>),
}

macro_rules! delegate {
    ($source:expr, $cursor:ident => $call:expr) => {
        match $source {
            Source::Run($cursor) => $call,
            Source::Table($cursor) => $call,
            Source::Level($cursor) => $call,
        }
    };
}

impl<R: Reader> Cursor for Source<R> {
    fn seek(&mut self, key: Option<&[u8]>) -> Result<Position> {
        delegate!(self, cursor => cursor.seek(key))
    }

    #[inline]
    fn step(&mut self) -> Result<Position> {
        delegate!(self, cursor => cursor.step())
    }

    async fn refill(&mut self) -> Result<Position> {
        delegate!(self, cursor => cursor.refill().await)
    }

    #[inline]
    fn record(&self) -> Record<'_> {
        delegate!(self, cursor => cursor.record())
    }
}

/// The cursors and range deletes that a scan merges.
pub(crate) struct ScanSources<R: Reader> {
    pub sources: Vec<Source<R>>,
    pub deletes: RangeDeletes,
}

impl<S: Storage> View<S> {
    /// Returns all sources that may contain a key in `start..end`, for a reader at `seq`.
    pub(crate) fn sources(
        &self,
        start: Option<&[u8]>,
        end: Option<&[u8]>,
        direction: Direction,
        seq: u64,
    ) -> Result<ScanSources<S::Reader>> {
        let start = start.unwrap_or_default();
        let deletes = self.range_deletes(start, end, seq);
        let mut sources = Vec::new();
        for memtable in self.memtables() {
            let runs = memtable.cursors(direction, seq);
            sources.extend(runs.into_iter().map(Source::Run));
        }
        let (span, options) = (Span::between(start, end), CursorOptions::default());
        let level_0 = self.levels.tables(0).iter();
        for meta in level_0.filter(|meta| meta.span().overlaps(span)) {
            let cursor = self.tables.get(meta.id)?.cursor(direction, options);
            let cursor =
                SkipDeleted::new(cursor, direction, deletes.clone(), seq, meta.largest_seq);
            sources.push(Source::Table(cursor));
        }
        for run in (1..LEVELS).filter_map(|level| self.levels.shared_run(level, span)) {
            // Finding the highest sequence number visits every SSTable, and is needed only to skip range-deleted records.
            let newest = match deletes.is_empty() {
                true => MAX_SEQ,
                false => run.iter().map(|meta| meta.largest_seq).fold(0, u64::max),
            };
            let cursor = LevelCursor::new(run, &self.tables, direction, options);
            let cursor = SkipDeleted::new(cursor, direction, deletes.clone(), seq, newest);
            sources.push(Source::Level(cursor));
        }
        Ok(ScanSources { sources, deletes })
    }

    /// Returns the range deletes that overlap `start..end` and are visible at `seq`. Of a memtable's deletes over the same
    /// keys, only the newest is used: a store that is cleared often has thousands.
    fn range_deletes(&self, start: &[u8], end: Option<&[u8]>, seq: u64) -> RangeDeletes {
        let mut deletes = RangeDeletes::default();
        for memtable in self.memtables() {
            deletes.extend(memtable.range_deletes().clip_with(start, end, |_, seqs| {
                let newest_visible = seqs.iter().find(|&&delete| delete <= seq);
                newest_visible.copied().into_iter().collect()
            }));
        }
        let is_relevant = |range: &&RangeDelete| {
            let starts_before_end = end.is_none_or(|end| *range.start < *end);
            let ends_after_start = range.end.as_ref().is_none_or(|end| **end > *start);
            range.seq <= seq && starts_before_end && ends_after_start
        };
        deletes.extend(self.tables.range_deletes().filter(is_relevant).cloned());
        deletes
    }
}

#[cfg(test)]
mod tests {
    use crate::sim::TestRuntime;
    use crate::{Db, MemoryStorage, Options};

    #[test]
    fn a_scan_gets_only_the_newest_range_deletes_in_its_bounds() {
        let runtime = TestRuntime::new(1);
        let opening = Db::open(MemoryStorage::new(), runtime.clone(), Options::default());
        let db = runtime.block_on(opening).unwrap();
        for _ in 0..20 {
            for byte in 0..50 {
                let (start, end) = ([byte], [byte + 1]);
                let deletion = db.delete_range(&start, Some(&end));
                runtime.block_on(deletion).unwrap();
            }
        }
        let view = db.core().tree.view();
        let deletes_in = |start: &[u8], end: Option<&[u8]>, seq| {
            view.range_deletes(start, end, seq).clip(&[], None)
        };
        let seqs: Vec<u64> = (deletes_in(&[7], Some(&[9]), u64::MAX).iter())
            .map(|delete| delete.seq)
            .collect();
        assert_eq!(seqs, [19 * 50 + 8, 19 * 50 + 9]);
        assert_eq!(deletes_in(&[7], Some(&[8]), 8)[0].seq, 8);
        assert_eq!(deletes_in(&[], None, u64::MAX).len(), 50);
        assert_eq!(deletes_in(&[50], None, u64::MAX), []);
    }
}
