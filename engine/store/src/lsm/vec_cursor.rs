//! A cursor over records in a vector, for tests: it returns `Refill` at regular intervals.

use super::cursor::{Cursor, Direction, Position};
use crate::record::{Kind, Record};
use crate::{Error, ErrorKind, Result};

/// A record that owns its bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OwnedRecord {
    pub(crate) key: Vec<u8>,
    pub(crate) seq: u64,
    pub(crate) kind: Kind,
    pub(crate) deadline_ms: u64,
    pub(crate) value: Vec<u8>,
}

impl OwnedRecord {
    pub(crate) fn new(key: &[u8], seq: u64, kind: Kind) -> Self {
        let value = if kind == Kind::Delete {
            Vec::new()
        } else {
            seq.to_string().into_bytes()
        };
        Self {
            kind,
            ..Record::put(key, seq, &value).into()
        }
    }

    pub(crate) fn record(&self) -> Record<'_> {
        Record {
            key: &self.key,
            seq: self.seq,
            kind: self.kind,
            deadline_ms: self.deadline_ms,
            value: &self.value,
        }
    }
}

impl From<Record<'_>> for OwnedRecord {
    fn from(record: Record<'_>) -> Self {
        Self {
            key: record.key.into(),
            seq: record.seq,
            kind: record.kind,
            deadline_ms: record.deadline_ms,
            value: record.value.into(),
        }
    }
}

pub(crate) struct VecCursor {
    records: Vec<OwnedRecord>,
    direction: Direction,
    index: usize,
    moves: usize,
    refill_every: usize,
    fail_at: Option<usize>,
    needs_refill: bool,
}

impl VecCursor {
    /// Creates a cursor over the sorted records, which returns `Refill` once every `refill_every` moves (0: never).
    pub(crate) fn new(
        mut records: Vec<OwnedRecord>,
        direction: Direction,
        refill_every: usize,
    ) -> Self {
        records.sort_by(|a, b| a.record().sort_key().cmp(&b.record().sort_key()));
        if direction == Direction::Backward {
            records.reverse();
        }
        Self {
            records,
            direction,
            index: usize::MAX,
            moves: 0,
            refill_every,
            fail_at: None,
            needs_refill: false,
        }
    }

    pub(crate) fn moves(&self) -> usize {
        self.moves
    }

    pub(crate) fn failing_at(mut self, moves: usize) -> Self {
        self.fail_at = Some(moves);
        self
    }

    fn position(&self) -> Position {
        if self.index < self.records.len() {
            Position::Record
        } else {
            Position::End
        }
    }

    fn finish_move(&mut self) -> Result<Position> {
        self.moves += 1;
        if self.fail_at == Some(self.moves) {
            return Err(Error::new(ErrorKind::Failed, "moving", "as the test asked"));
        }
        self.needs_refill = self.refill_every > 0 && self.moves.is_multiple_of(self.refill_every);
        Ok(if self.needs_refill {
            Position::Refill
        } else {
            self.position()
        })
    }
}

impl Cursor for VecCursor {
    fn seek(&mut self, key: Option<&[u8]>) -> Result<Position> {
        self.index = match (key, self.direction) {
            (None, _) => 0,
            (Some(key), Direction::Forward) => self.records.partition_point(|r| &*r.key < key),
            (Some(key), Direction::Backward) => self.records.partition_point(|r| &*r.key >= key),
        };
        self.finish_move()
    }

    fn step(&mut self) -> Result<Position> {
        assert!(
            !self.needs_refill && self.position() == Position::Record,
            "stepped while not on a record"
        );
        self.index += 1;
        self.finish_move()
    }

    async fn refill(&mut self) -> Result<Position> {
        assert!(self.needs_refill, "refill called without a pending move");
        self.needs_refill = false;
        Ok(self.position())
    }

    fn record(&self) -> Record<'_> {
        assert!(!self.needs_refill, "read before refilling");
        self.records[self.index].record()
    }
}

/// Collects a cursor's records, from the start or from a key.
pub(crate) fn scan_all<C: Cursor>(cursor: &mut C, from: Option<&[u8]>) -> Vec<OwnedRecord> {
    let mut records = Vec::new();
    let mut position = cursor.seek(from).unwrap();
    loop {
        match position {
            Position::Record => records.push(cursor.record().into()),
            Position::End => return records,
            Position::Refill => {
                position = futures_lite::future::block_on(cursor.refill()).unwrap();
                assert_ne!(position, Position::Refill);
                continue;
            }
        }
        position = cursor.step().unwrap();
    }
}
