//! The common interface for reading records in order, implemented for memtables, tables, levels and their merges.
//!
//! A cursor never changes direction. Moves are synchronous while the data is in memory. Otherwise [`Cursor::seek`] or
//! [`Cursor::step`] returns [`Position::Refill`], and the caller awaits [`Cursor::refill`] to complete the move. A scan of
//! in-memory data therefore never yields to the scheduler.

use crate::Result;
use crate::record::Record;
use crate::storage::MaybeSend;

/// The order in which a cursor returns records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Ordered by key ascending, then sequence number descending.
    Forward,
    /// The exact reverse: key descending, then sequence number ascending.
    Backward,
}

/// A cursor's state after a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// Positioned on a record, which [`Cursor::record`] returns.
    Record,
    /// The move needs bytes that are not in memory: await [`Cursor::refill`].
    Refill,
    /// Past the last record.
    End,
}

/// Iterates over records in one direction.
pub trait Cursor: MaybeSend {
    /// Moves to the first record in the cursor's direction whose key is at or after `key`
    /// (`Forward`), or strictly before `key` (`Backward`); `None` is the very first in that direction.
    /// All versions of a key are visited. May be called at any time, any number of times.
    fn seek(&mut self, key: Option<&[u8]>) -> Result<Position>;

    /// Advances to the next record. Valid only at `Position::Record`.
    fn step(&mut self) -> Result<Position>;

    /// Loads the data that the last move needed, and completes the move. Valid only at `Position::Refill`; never returns
    /// `Refill`. If the future is dropped, call `refill` again or seek.
    fn refill(&mut self) -> impl Future<Output = Result<Position>> + MaybeSend;

    /// Returns the current record. Panics unless the cursor is at `Position::Record`.
    fn record(&self) -> Record<'_>;
}
