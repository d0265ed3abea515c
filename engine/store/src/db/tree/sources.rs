//! The cursors under a scan or a compaction: runs of memtables, tables of level 0, whole levels.

use super::view::View;
use crate::Storage;
use crate::lsm::cursor::{Cursor, Direction, Position};
use crate::lsm::level_cursor::LevelCursor;
use crate::lsm::levels::{LEVELS, Span};
use crate::lsm::memtable::RunCursor;
use crate::lsm::range_deletes::RangeDeletes;
use crate::lsm::skip::SkipDeleted;
use crate::lsm::sstable::{CursorOptions, TableCursor};
use crate::record::{RangeDelete, Record, SEQ_MAX};
use crate::{Reader, Result};

/// Any one source of records.
pub enum Source<R: Reader> {
    Run(RunCursor),
    Table(SkipDeleted<TableCursor<R>>),
    Level(SkipDeleted<LevelCursor<R>>),
}

macro_rules! each {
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
        each!(self, cursor => cursor.seek(key))
    }

    #[inline]
    fn step(&mut self) -> Result<Position> {
        each!(self, cursor => cursor.step())
    }

    async fn refill(&mut self) -> Result<Position> {
        each!(self, cursor => cursor.refill().await)
    }

    #[inline]
    fn record(&self) -> Record<'_> {
        each!(self, cursor => cursor.record())
    }
}

/// What a scan needs of a view.
pub(crate) struct ScanSources<R: Reader> {
    pub sources: Vec<Source<R>>,
    pub deletes: RangeDeletes,
}

impl<S: Storage> View<S> {
    /// Everything that may hold a key from `start` on and before `end`, for a reader at `seq`.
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
            sources.extend(
                memtable
                    .cursors(direction, seq)
                    .into_iter()
                    .map(Source::Run),
            );
        }
        let (span, options) = (Span::between(start, end), CursorOptions::default());
        let level_0 = self.levels.tables(0).iter();
        for meta in level_0.filter(|meta| meta.span().overlaps(span)) {
            let cursor = self.tables.get(meta.id)?.cursor(direction, options);
            let skipping =
                SkipDeleted::new(cursor, direction, deletes.clone(), seq, meta.largest_seq);
            sources.push(Source::Table(skipping));
        }
        for run in (1..LEVELS).filter_map(|level| self.levels.shared_run(level, span)) {
            // Finding the newest record visits every table, and serves only to skip what range deletes hide.
            let newest = match deletes.is_empty() {
                true => SEQ_MAX,
                false => run.iter().map(|meta| meta.largest_seq).fold(0, u64::max),
            };
            let cursor = LevelCursor::new(run, &self.tables, direction, options);
            let skipping = SkipDeleted::new(cursor, direction, deletes.clone(), seq, newest);
            sources.push(Source::Level(skipping));
        }
        Ok(ScanSources { sources, deletes })
    }

    /// The range deletes from `start` on and before `end` that a reader at `seq` sees. Of those in a memtable that
    /// cover the same keys only the newest is used: a store that was emptied often has thousands.
    fn range_deletes(&self, start: &[u8], end: Option<&[u8]>, seq: u64) -> RangeDeletes {
        let mut deletes = RangeDeletes::default();
        for memtable in self.memtables() {
            deletes.extend(memtable.range_deletes().clip_with(start, end, |_, seqs| {
                let seen = seqs.iter().find(|&&delete| delete <= seq);
                seen.copied().into_iter().collect()
            }));
        }
        let is_met = |range: &&RangeDelete| {
            let begins = end.is_none_or(|end| *range.start < *end);
            let goes_on = range.end.as_ref().is_none_or(|end| **end > *start);
            range.seq <= seq && begins && goes_on
        };
        deletes.extend(self.tables.range_deletes().filter(is_met).cloned());
        deletes
    }
}

#[cfg(test)]
mod tests {
    use crate::sim::TestRuntime;
    use crate::{Db, MemoryStorage, Options};

    #[test]
    fn a_scan_meets_the_newest_deletes_of_its_part_alone() {
        let runtime = TestRuntime::new(1);
        let opening = Db::open(MemoryStorage::new(), runtime.clone(), Options::default());
        let db = runtime.block_on(opening).unwrap();
        for _ in 0..20 {
            for part in 0..50 {
                let (start, end) = ([part], [part + 1]);
                let emptied = db.delete_range(&start, Some(&end));
                runtime.block_on(emptied).unwrap();
            }
        }
        let view = db.core().tree.view();
        let met = |start: &[u8], end: Option<&[u8]>, seq| {
            view.range_deletes(start, end, seq).clip(&[], None)
        };
        let seqs: Vec<u64> = (met(&[7], Some(&[9]), u64::MAX).iter())
            .map(|delete| delete.seq)
            .collect();
        assert_eq!(seqs, [19 * 50 + 8, 19 * 50 + 9]);
        assert_eq!(met(&[7], Some(&[8]), 8)[0].seq, 8);
        assert_eq!(met(&[], None, u64::MAX).len(), 50);
        assert_eq!(met(&[50], None, u64::MAX), []);
    }
}
