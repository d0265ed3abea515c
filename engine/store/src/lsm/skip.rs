//! A cursor that seeks past key ranges in which range deletes hide all of its records.
//!
//! This requires an upper bound on the source's sequence numbers: once newer writes are merged in, a deleted range may
//! contain live keys again. Each table or level is therefore wrapped separately, below the merge.

use super::cursor::{Cursor, Direction, Position};
use super::range_deletes::{RangeDeletes, Skip};
use crate::Result;
use crate::record::Record;

/// Wraps a cursor to skip key ranges that are entirely deleted for a reader at `max_seq`. The remaining records are not
/// necessarily visible.
pub struct SkipDeleted<C> {
    inner: C,
    direction: Direction,
    deletes: RangeDeletes,
    max_seq: u64,
    /// An upper bound on the sequence numbers in `inner`.
    newest_seq: u64,
    /// The seek target after a deleted range; a field so that its allocation is reused.
    target: Vec<u8>,
}

impl<C: Cursor> SkipDeleted<C> {
    /// Wraps a cursor whose records are no newer than `newest_seq`.
    pub fn new(
        inner: C,
        direction: Direction,
        deletes: RangeDeletes,
        max_seq: u64,
        newest_seq: u64,
    ) -> Self {
        Self {
            inner,
            direction,
            deletes,
            max_seq,
            newest_seq,
            target: Vec::new(),
        }
    }

    /// Seeks onward for as long as the current record is in a deleted range.
    #[inline]
    fn skip_deleted(&mut self, mut position: Position) -> Result<Position> {
        if self.deletes.newest_seq() <= self.newest_seq {
            return Ok(position);
        }
        while position == Position::Record {
            let key = self.inner.record().key;
            let deletes = &self.deletes;
            let skip = match self.direction {
                Direction::Forward => deletes.skip_forward(key, self.max_seq, self.newest_seq),
                Direction::Backward => deletes.skip_backward(key, self.max_seq, self.newest_seq),
            };
            match skip {
                Skip::Nothing => break,
                Skip::ToEnd => return Ok(Position::End),
                Skip::To(target) => {
                    self.target.clear();
                    self.target.extend_from_slice(target);
                    position = self.inner.seek(Some(&self.target))?;
                }
            }
        }
        Ok(position)
    }
}

impl<C: Cursor> Cursor for SkipDeleted<C> {
    fn seek(&mut self, key: Option<&[u8]>) -> Result<Position> {
        let position = self.inner.seek(key)?;
        self.skip_deleted(position)
    }

    #[inline]
    fn step(&mut self) -> Result<Position> {
        let position = self.inner.step()?;
        self.skip_deleted(position)
    }

    async fn refill(&mut self) -> Result<Position> {
        loop {
            let position = self.inner.refill().await?;
            match self.skip_deleted(position)? {
                Position::Refill => continue,
                position => return Ok(position),
            }
        }
    }

    #[inline]
    fn record(&self) -> Record<'_> {
        self.inner.record()
    }
}

#[cfg(test)]
mod tests {
    use super::super::vec_cursor::{OwnedRecord, VecCursor, scan_all};
    use super::*;
    use crate::record::Kind;

    fn records() -> Vec<OwnedRecord> {
        (0..=200u8)
            .map(|key| OwnedRecord::new(&[key], u64::from(key % 10) + 1, Kind::PUT))
            .collect()
    }

    fn cursor(direction: Direction, refill_every: usize, max_seq: u64) -> SkipDeleted<VecCursor> {
        let mut deletes = RangeDeletes::default();
        deletes.add(&[10], Some(&[60]), 20);
        deletes.add(&[60], Some(&[190]), 30);
        deletes.add(&[0], None, 5);
        let inner = VecCursor::new(records(), direction, refill_every);
        SkipDeleted::new(inner, direction, deletes, max_seq, 10)
    }

    #[test]
    fn deleted_ranges_are_skipped_by_seeking() {
        for direction in [Direction::Forward, Direction::Backward] {
            for refill_every in 0..3 {
                let mut cursor = cursor(direction, refill_every, u64::MAX);
                let returned = scan_all(&mut cursor, None);
                assert_eq!(returned.len(), 10 + 11);
                assert!(returned.iter().all(|r| !(10..190).contains(&r.key[0])));
                assert!(cursor.inner.moves() < 30, "{} moves", cursor.inner.moves());
            }
        }
    }

    #[test]
    fn deletes_newer_than_the_reader_are_ignored() {
        let count = |direction, max_seq| scan_all(&mut cursor(direction, 0, max_seq), None).len();
        assert_eq!(count(Direction::Forward, 19), 201);
        assert_eq!(count(Direction::Backward, 29), 151);
    }
}
