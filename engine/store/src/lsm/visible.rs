//! Snapshot visibility: returns the newest visible version of each key, if that version is live.
//!
//! A version is visible if it is no newer than the reader's snapshot. The newest visible version is returned unless it is a
//! tombstone, has expired or is covered by a range delete. A forward scan returns records in place. A backward scan meets
//! the oldest version first, so it buffers the newest so far until the key changes. Once the buffers have grown, records
//! cost no allocations.

use super::cursor::{Cursor, Direction, Position};
use super::range_deletes::RangeDeletes;
use crate::Result;
use crate::record::{Kind, Record};

/// A reader's snapshot, time and key bounds.
#[derive(Clone, Debug)]
pub struct ReadView {
    /// The snapshot's sequence number; newer versions are invisible.
    pub seq: u64,
    /// The time at which deadlines are evaluated.
    pub now_ms: u64,
    /// The inclusive lower bound, if any.
    pub start: Option<Box<[u8]>>,
    /// The exclusive upper bound, if any.
    pub end: Option<Box<[u8]>>,
    /// The range deletes of all sources of the cursor.
    pub deletes: RangeDeletes,
}

/// The number of skipped versions of one key after which seeking to the next key is cheaper than stepping.
const STEPS_BEFORE_SEEK: u32 = 16;

/// Iterates over the live records of a [`ReadView`], one per key.
pub struct VisibleCursor<C> {
    cursor: C,
    direction: Direction,
    view: ReadView,
    /// The state of `cursor` before the next advance.
    state: State,
    /// Forward: only the key, of the last version that was resolved. Backward: the newest visible version so far.
    saved: SavedRecord,
    has_saved: bool,
    /// The number of older versions of the saved key that were skipped.
    skipped: u32,
    /// The position of the previous key among the range deletes.
    fragment_hint: usize,
    /// Whether the scan also returns deleted and expired keys.
    pub include_dead: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// The cursor has not been moved yet.
    Unpositioned,
    /// The cursor is on a record that has been consumed.
    Consumed,
    /// The cursor is on a record that has not been examined yet (backward only).
    Unexamined,
    /// The cursor needs a refill.
    NeedsRefill,
    /// There are no more records.
    End,
}

/// A copy of a record, in reusable buffers.
struct SavedRecord {
    key: Vec<u8>,
    value: Vec<u8>,
    seq: u64,
    kind: Kind,
    deadline_ms: u64,
}

impl SavedRecord {
    fn set(&mut self, record: Record<'_>) {
        self.key.clear();
        self.key.extend_from_slice(record.key);
        self.value.clear();
        self.value.extend_from_slice(record.value);
        (self.seq, self.kind, self.deadline_ms) = (record.seq, record.kind, record.deadline_ms);
    }

    fn record(&self) -> Record<'_> {
        Record {
            key: &self.key,
            seq: self.seq,
            kind: self.kind,
            deadline_ms: self.deadline_ms,
            value: &self.value,
        }
    }
}

impl<C: Cursor> VisibleCursor<C> {
    /// Wraps `cursor`, which moves in `direction`. Starts before the first record.
    pub fn new(cursor: C, direction: Direction, view: ReadView) -> Self {
        Self {
            cursor,
            direction,
            view,
            state: State::Unpositioned,
            saved: SavedRecord {
                key: Vec::new(),
                value: Vec::new(),
                seq: 0,
                kind: Kind::Delete,
                deadline_ms: 0,
            },
            has_saved: false,
            skipped: 0,
            fragment_hint: 0,
            include_dead: false,
        }
    }

    /// Advances without blocking. If the result is `Refill`, await [`VisibleCursor::refill`]. `End` is final.
    #[inline]
    pub fn try_advance(&mut self) -> Result<Position> {
        let result = match self.state {
            State::Unpositioned => self.seek_to_start(),
            State::Consumed => self.cursor.step(),
            State::Unexamined => Ok(Position::Record),
            State::NeedsRefill => return Ok(Position::Refill),
            State::End => return Ok(Position::End),
        };
        self.find_visible(result)
    }

    /// Loads the data that the last advance needed, and completes the advance; never returns `Refill`. If the future is
    /// dropped, call `refill` again.
    pub async fn refill(&mut self) -> Result<Position> {
        loop {
            let result = self.cursor.refill().await;
            match self.find_visible(result)? {
                Position::Refill => continue,
                position => return Ok(position),
            }
        }
    }

    /// Advances and returns the next record, or `None` at the end.
    pub async fn next(&mut self) -> Result<Option<Record<'_>>> {
        let mut position = self.try_advance()?;
        if position == Position::Refill {
            position = self.refill().await?;
        }
        Ok((position == Position::Record).then(|| self.record()))
    }

    /// Returns the current record. Valid only if the last advance returned `Record`; may panic otherwise.
    #[inline]
    pub fn record(&self) -> Record<'_> {
        match self.direction {
            Direction::Forward => self.cursor.record(),
            Direction::Backward => self.saved.record(),
        }
    }

    /// Whether the current record is live, rather than deleted or expired.
    pub fn is_alive(&mut self) -> bool {
        let record = match self.direction {
            Direction::Forward => self.cursor.record(),
            Direction::Backward => self.saved.record(),
        };
        is_live(&self.view, &mut self.fragment_hint, record)
    }

    /// Narrows the view to the keys at or after `key` (backward: strictly before it), and restarts before the first of
    /// them.
    pub fn seek(&mut self, key: &[u8]) {
        let view = &mut self.view;
        match self.direction {
            Direction::Forward if view.start.as_deref().is_none_or(|start| start < key) => {
                view.start = Some(key.into());
            }
            Direction::Backward if view.end.as_deref().is_none_or(|end| end > key) => {
                view.end = Some(key.into());
            }
            _ => {}
        }
        self.state = State::Unpositioned;
    }

    fn seek_to_start(&mut self) -> Result<Position> {
        self.has_saved = false;
        self.skipped = 0;
        match self.direction {
            Direction::Forward => self.cursor.seek(self.view.start.as_deref()),
            Direction::Backward => self.cursor.seek(self.view.end.as_deref()),
        }
    }

    /// Continues from the inner cursor's last move to the next visible record. An error ends the scan, because later
    /// records would follow a gap.
    fn find_visible(&mut self, result: Result<Position>) -> Result<Position> {
        let outcome = result.and_then(|position| match self.direction {
            Direction::Forward => self.forward(position),
            Direction::Backward => self.backward(position),
        });
        if outcome.is_err() {
            self.state = State::End;
        }
        outcome
    }

    fn forward(&mut self, mut position: Position) -> Result<Position> {
        loop {
            match position {
                Position::Record => {}
                Position::Refill => {
                    self.state = State::NeedsRefill;
                    return Ok(Position::Refill);
                }
                Position::End => {
                    self.state = State::End;
                    return Ok(Position::End);
                }
            }
            let record = self.cursor.record();
            if self.has_saved && record.key == self.saved.key {
                position = self.skip_version()?;
                continue;
            }
            let end = self.view.end.as_deref();
            if end.is_some_and(|end| record.key >= end) {
                self.state = State::End;
                return Ok(Position::End);
            }
            if record.seq <= self.view.seq {
                self.saved.key.clear();
                self.saved.key.extend_from_slice(record.key);
                self.has_saved = true;
                self.skipped = 0;
                if self.include_dead || is_live(&self.view, &mut self.fragment_hint, record) {
                    self.state = State::Consumed;
                    return Ok(Position::Record);
                }
            }
            position = self.cursor.step()?;
        }
    }

    /// Skips an older version of the saved key.
    fn skip_version(&mut self) -> Result<Position> {
        self.skipped += 1;
        if self.skipped < STEPS_BEFORE_SEEK {
            return self.cursor.step();
        }
        // Append a zero byte to get the key's successor. Remove it afterwards, because the key is compared again.
        self.saved.key.push(0);
        let position = self.cursor.seek(Some(&self.saved.key));
        self.saved.key.pop();
        position
    }

    fn backward(&mut self, mut position: Position) -> Result<Position> {
        loop {
            match position {
                Position::Record => {
                    let record = self.cursor.record();
                    let start = self.view.start.as_deref();
                    if start.is_some_and(|start| record.key < start) {
                        position = Position::End;
                        continue;
                    }
                    if self.has_saved && record.key != self.saved.key {
                        self.has_saved = false;
                        if self.include_dead
                            || is_live(&self.view, &mut self.fragment_hint, self.saved.record())
                        {
                            self.state = State::Unexamined;
                            return Ok(Position::Record);
                        }
                    }
                    if record.seq <= self.view.seq {
                        self.saved.set(record);
                        self.has_saved = true;
                    }
                    position = self.cursor.step()?;
                }
                Position::Refill => {
                    self.state = State::NeedsRefill;
                    return Ok(Position::Refill);
                }
                Position::End => {
                    self.state = State::End;
                    let has_record = std::mem::take(&mut self.has_saved)
                        && (self.include_dead || self.is_alive());
                    return Ok(if has_record {
                        Position::Record
                    } else {
                        Position::End
                    });
                }
            }
        }
    }
}

/// Whether `record`, the newest visible version of its key, is not a tombstone, expired or covered by a range delete.
#[inline]
fn is_live(view: &ReadView, hint: &mut usize, record: Record<'_>) -> bool {
    record.is_alive(view.now_ms)
        && view.deletes.covering_seq_near(hint, record.key, view.seq) <= record.seq
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use futures_lite::future::block_on;
    use proptest::prelude::*;

    use super::super::vec_cursor::{OwnedRecord, VecCursor};
    use super::*;

    fn view(seq: u64) -> ReadView {
        ReadView {
            seq,
            now_ms: 1000,
            start: None,
            end: None,
            deletes: RangeDeletes::default(),
        }
    }

    fn collect(visible: &mut VisibleCursor<VecCursor>) -> Vec<OwnedRecord> {
        let mut records = Vec::new();
        while let Some(record) = block_on(visible.next()).unwrap() {
            records.push(record.into());
        }
        assert_eq!(visible.try_advance().unwrap(), Position::End);
        records
    }

    fn scan(
        records: Vec<OwnedRecord>,
        direction: Direction,
        view: ReadView,
        refill_every: usize,
    ) -> Vec<OwnedRecord> {
        let cursor = VecCursor::new(records, direction, refill_every);
        collect(&mut VisibleCursor::new(cursor, direction, view))
    }

    fn naive(records: &[OwnedRecord], view: &ReadView) -> Vec<OwnedRecord> {
        let mut newest: BTreeMap<&[u8], &OwnedRecord> = BTreeMap::new();
        for record in records.iter().filter(|r| r.seq <= view.seq) {
            let best = newest.entry(&record.key).or_insert(record);
            if best.seq < record.seq {
                *best = record;
            }
        }
        let is_returned = |r: &&OwnedRecord| {
            r.record().is_alive(view.now_ms)
                && view.deletes.covering_seq(&r.key, view.seq) <= r.seq
                && view.start.as_ref().is_none_or(|start| *r.key >= **start)
                && view.end.as_ref().is_none_or(|end| *r.key < **end)
        };
        newest.into_values().filter(is_returned).cloned().collect()
    }

    #[test]
    fn a_key_with_many_versions_is_skipped_by_seeking() {
        let mut records: Vec<_> = (1..=1000)
            .map(|seq| OwnedRecord::new(b"hot", seq, Kind::PUT))
            .collect();
        records.push(OwnedRecord::new(b"next", 5, Kind::PUT));
        let cursor = VecCursor::new(records, Direction::Forward, 0);
        let mut visible = VisibleCursor::new(cursor, Direction::Forward, view(2000));
        assert_eq!(collect(&mut visible).len(), 2);
        assert!(visible.cursor.moves() < 30);
    }

    #[cfg(not(target_family = "wasm"))]
    #[test]
    fn a_scan_can_move_between_threads() {
        use super::super::{merge::MergeCursor, skip::SkipDeleted};
        fn assert_send<T: crate::MaybeSend>(_: T) {}
        let child = VecCursor::new(Vec::new(), Direction::Forward, 1);
        let child = SkipDeleted::new(child, Direction::Forward, RangeDeletes::default(), 9, 9);
        let merge = MergeCursor::new(vec![child], Direction::Forward);
        let mut visible = VisibleCursor::new(merge, Direction::Forward, view(9));
        assert_send(visible.next());
        assert!(block_on(visible.next()).unwrap().is_none());
    }

    #[test]
    fn an_error_ends_the_scan() {
        let records = vec![
            OwnedRecord::new(b"a", 1, Kind::PUT),
            OwnedRecord::new(b"b", 2, Kind::PUT),
        ];
        let cursor = VecCursor::new(records, Direction::Forward, 0).failing_at(2);
        let mut visible = VisibleCursor::new(cursor, Direction::Forward, view(9));
        assert_eq!(visible.try_advance().unwrap(), Position::Record);
        assert!(visible.try_advance().is_err());
        assert_eq!(visible.try_advance().unwrap(), Position::End);
    }

    #[test]
    fn seeking_narrows_the_view() {
        for direction in [Direction::Forward, Direction::Backward] {
            let records = (0..10u8)
                .map(|key| OwnedRecord::new(&[key], 1, Kind::PUT))
                .collect();
            let mut visible =
                VisibleCursor::new(VecCursor::new(records, direction, 2), direction, view(9));
            assert_eq!(collect(&mut visible).len(), 10);
            visible.seek(&[4]);
            let keys: Vec<u8> = collect(&mut visible).iter().map(|r| r.key[0]).collect();
            match direction {
                Direction::Forward => assert_eq!(keys, [4, 5, 6, 7, 8, 9]),
                Direction::Backward => assert_eq!(keys, [3, 2, 1, 0]),
            }
        }
    }

    proptest! {
        #[test]
        fn both_directions_match_the_model(
            versions in proptest::collection::vec((0u8..8, 0u8..5, 0u64..3), 0..60),
            ranges in proptest::collection::vec((0u8..8, proptest::option::of(0u8..9), 1u64..60), 0..4),
            seq in 0u64..60,
            start in proptest::option::of(0u8..9),
            end in proptest::option::of(0u8..9),
            refill_every in 0usize..4,
        ) {
            let records: Vec<OwnedRecord> = versions.iter().zip(1..).map(|((key, kind, deadline), seq)| {
                let kind = if *kind == 0 { Kind::Delete } else { Kind::PUT };
                let mut record = OwnedRecord::new(&[*key], seq, kind);
                record.deadline_ms = if kind == Kind::Delete { 0 } else { deadline * 900 };
                record
            }).collect();
            let mut view = view(seq);
            view.start = start.map(|key| [key].into());
            view.end = end.map(|key| [key].into());
            for (start, end, seq) in ranges {
                view.deletes.add(&[start], end.as_ref().map(std::slice::from_ref), seq);
            }
            let mut expected = naive(&records, &view);
            prop_assert_eq!(&scan(records.clone(), Direction::Forward, view.clone(), refill_every), &expected);
            expected.reverse();
            prop_assert_eq!(&scan(records, Direction::Backward, view, refill_every), &expected);
        }
    }
}
