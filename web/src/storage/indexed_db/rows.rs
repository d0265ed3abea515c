//! One object as rows of bytes: where each begins, and the cache of rows.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};

use bytes::Bytes;
use trilith::Object;

use super::failure::Failure;
use super::queue::{Job, Queue, Request};
use super::transaction::Mode;
use super::write::Appended;

/// The longest row. Larger ones gain nothing, and are read whole.
pub(super) const ROW_BYTES: usize = 128 << 10;
/// A row of this length is closed. Until then it is open, and is stored as fragments. Shorter rows would slow down
/// opening a store, which reads the whole WAL.
pub(super) const ROW_CLOSED_BYTES: usize = 16 << 10;
/// A fragment of this length is closed; a shorter one is written again with the bytes that are appended to it. A small
/// write therefore rewrites half of this on average.
pub(super) const FRAGMENT_CLOSED_BYTES: usize = 1 << 10;

/// An object's bytes in the database. Lives as long as it is in use or has a name.
pub(super) struct File {
    pub(super) id: u64,
    /// Its name, which a replacement changes.
    pub(super) object: RefCell<Object>,
    /// Where its rows begin, in order. Omits the fragments that a writer may merge, so that a concurrent read never
    /// depends on their keys.
    pub(super) starts: RefCell<Vec<u64>>,
    /// Bytes that are in the database.
    pub(super) len: Cell<u64>,
    /// No object has it any more: its rows are removed with the last reader.
    pub(super) removed: Cell<bool>,
    /// Its writer.
    pub(super) writer: RefCell<Weak<Appended>>,
    pub(super) cache: Rc<Cache>,
    pub(super) queue: Rc<Queue>,
}

impl File {
    /// The rows with the bytes of a range: where each begins, and an upper bound of the last one's end.
    pub(super) fn rows_of(&self, offset: u64, end: u64) -> Vec<u64> {
        let starts = self.starts.borrow();
        let first = starts
            .partition_point(|&start| start <= offset)
            .saturating_sub(1);
        let last = starts.partition_point(|&start| start < end);
        starts
            .get(first..last.max(first))
            .unwrap_or_default()
            .to_vec()
    }

    /// The start of the open row for a writer that continues at `end`. It takes in the short rows before `end`, which
    /// are the fragments of an earlier writer.
    pub(super) fn reopen_row(&self, end: u64) -> u64 {
        let mut starts = self.starts.borrow_mut();
        let closed = starts.partition_point(|&start| start + ROW_CLOSED_BYTES as u64 <= end);
        match starts.get(closed).copied() {
            Some(open) if open <= end => {
                starts.retain(|&start| start <= open || start >= end);
                open
            }
            _ if end == self.len.get() => end,
            // A long row is cut.
            _ => starts[..closed].last().copied().unwrap_or(0),
        }
    }

    /// Forgets the rows from `start` on, except for one that begins there if it `is_kept`.
    pub(super) fn cut_rows(&self, start: u64, is_kept: bool) {
        let mut starts = self.starts.borrow_mut();
        starts.retain(|&row| row < start);
        if is_kept {
            starts.push(start);
        }
    }

    /// Records a row that is now in the database.
    pub(super) fn note_row(&self, start: u64) {
        let mut starts = self.starts.borrow_mut();
        if starts.last().is_none_or(|&last| last < start) {
            starts.push(start);
        }
    }
}

impl Drop for File {
    fn drop(&mut self) {
        self.cache.forget_from(self.id, 0);
        if self.removed.get() && !crate::panic::is_poisoned() {
            // If this fails, the next load finds and removes them.
            self.queue.add(Rc::new(Removal(self.id)));
        }
    }
}

struct Removal(u64);

impl Job for Removal {
    fn plan(&self, requests: &mut Vec<Request>) -> Mode {
        requests.push(Request::DeleteRows {
            file: self.0,
            from: 0,
        });
        Mode::Relaxed
    }

    fn done(&self, _result: Result<(), Failure>) {}
}

/// Recently used rows: a row has many of the engine's blocks, and each read takes a transaction.
pub(super) struct Cache {
    /// The most recently used is the last. There are few, as most rows are long.
    rows: RefCell<Vec<Row>>,
    capacity: usize,
}

struct Row {
    file: u64,
    start: u64,
    bytes: Bytes,
}

impl Cache {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            rows: RefCell::default(),
            capacity,
        }
    }

    pub(super) fn get(&self, file: u64, start: u64) -> Option<Bytes> {
        let rows = &mut *self.rows.borrow_mut();
        let at = rows
            .iter()
            .rposition(|row| row.start == start && row.file == file)?;
        rows[at..].rotate_left(1);
        rows.last().map(|row| row.bytes.clone())
    }

    pub(super) fn put(&self, file: u64, start: u64, bytes: Bytes) {
        let rows = &mut *self.rows.borrow_mut();
        rows.retain(|row| row.start != start || row.file != file);
        rows.push(Row { file, start, bytes });
        let mut held: usize = rows.iter().map(Row::cost).sum();
        let mut dropped = 0;
        while held > self.capacity
            && let Some(row) = rows.get(dropped)
        {
            held -= row.cost();
            dropped += 1;
        }
        rows.drain(..dropped);
    }

    /// Forgets the rows of a file from `from` on, which are out of date.
    pub(super) fn forget_from(&self, file: u64, from: u64) {
        self.rows
            .borrow_mut()
            .retain(|row| row.file != file || row.start < from);
    }
}

impl Row {
    /// Short rows count as longer ones, which limits their number.
    fn cost(&self) -> usize {
        self.bytes.len().max(ROW_CLOSED_BYTES)
    }
}
