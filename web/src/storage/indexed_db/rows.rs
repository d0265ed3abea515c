//! The layout of an object as rows of bytes, and the row cache.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};

use bytes::Bytes;
use trilith_store::Object;

use super::failure::Failure;
use super::queue::{Job, Queue, Request};
use super::transaction::Mode;
use super::write::Appender;

/// The maximum row size. Larger rows would be no faster, and a row is always read whole.
pub(super) const MAX_ROW_BYTES: usize = 128 << 10;
/// The length at which a row is closed to appends. Until then it is open, and is stored as fragments. Shorter rows would
/// slow down opening a store, which reads the whole WAL.
pub(super) const ROW_CLOSED_BYTES: usize = 16 << 10;
/// The length at which a fragment is closed to appends. A shorter one is rewritten with each append, so a small write
/// rewrites half of this length on average.
pub(super) const FRAGMENT_CLOSED_BYTES: usize = 1 << 10;

/// An object's data in the database. Exists while it has a name, a reader or a writer.
pub(super) struct File {
    pub(super) id: u64,
    /// The object that the file belongs to. `replace` changes it.
    pub(super) object: RefCell<Object>,
    /// The start offsets of the rows, ascending. Omits the fragments that a writer may merge, so that a concurrent read
    /// never depends on their keys.
    pub(super) starts: RefCell<Vec<u64>>,
    /// The number of bytes committed to the database.
    pub(super) len: Cell<u64>,
    /// Whether the file is orphaned. Its rows are then deleted when the last reader is dropped.
    pub(super) removed: Cell<bool>,
    pub(super) writer: RefCell<Weak<Appender>>,
    pub(super) cache: Rc<RowCache>,
    pub(super) queue: Rc<Queue>,
}

impl File {
    /// Marks the file as orphaned, and invalidates its writer.
    pub(super) fn orphan(&self) {
        self.removed.set(true);
        self.invalidate_writer();
    }

    pub(super) fn invalidate_writer(&self) {
        if let Some(writer) = self.writer.take().upgrade() {
            writer.invalidate();
        }
    }

    /// Returns the start offsets of the rows that overlap `offset..end`.
    pub(super) fn rows_in(&self, offset: u64, end: u64) -> Vec<u64> {
        let starts = self.starts.borrow();
        let up_to_offset = starts.partition_point(|&start| start <= offset);
        let last = starts.partition_point(|&start| start < end);
        let rows = starts.get(up_to_offset.saturating_sub(1)..last);
        rows.unwrap_or_default().to_vec()
    }

    /// Returns the start of the open row for a writer that resumes at `end`. The open row absorbs the short rows before
    /// `end`, which are an earlier writer's fragments.
    pub(super) fn reopen_row(&self, end: u64) -> u64 {
        let mut starts = self.starts.borrow_mut();
        let closed = starts.partition_point(|&start| start + ROW_CLOSED_BYTES as u64 <= end);
        match starts.get(closed).copied() {
            Some(open) if open <= end => {
                starts.retain(|&start| start <= open || start >= end);
                open
            }
            _ if end == self.len.get() => end,
            // The truncation falls inside a closed row.
            _ => starts[..closed].last().copied().unwrap_or(0),
        }
    }

    /// Drops the row offsets from `start` on. With `keep_first`, a row remains at `start`.
    pub(super) fn truncate_rows(&self, start: u64, keep_first: bool) {
        let mut starts = self.starts.borrow_mut();
        starts.retain(|&row| row < start);
        if keep_first {
            starts.push(start);
        }
    }

    /// Records a row that is now in the database.
    pub(super) fn record_row(&self, start: u64) {
        let mut starts = self.starts.borrow_mut();
        if starts.last().is_none_or(|&last| last < start) {
            starts.push(start);
        }
    }
}

impl Drop for File {
    fn drop(&mut self) {
        self.cache.invalidate_from(self.id, 0);
        if self.removed.get() && !crate::panic::is_poisoned() {
            // If this fails, the next load removes the orphaned rows.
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

    fn complete(&self, _result: Result<(), Failure>) {}
}

/// An LRU cache of rows. A row holds many SSTable blocks, and each miss costs a transaction.
pub(super) struct RowCache {
    /// In LRU order, most recent last. A list suffices, because most rows are long and few fit.
    rows: RefCell<Vec<Row>>,
    capacity: usize,
}

struct Row {
    file: u64,
    start: u64,
    bytes: Bytes,
}

impl RowCache {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            rows: RefCell::default(),
            capacity,
        }
    }

    pub(super) fn get(&self, file: u64, start: u64) -> Option<Bytes> {
        let rows = &mut *self.rows.borrow_mut();
        let is_wanted = |row: &Row| row.start == start && row.file == file;
        let at = rows.iter().rposition(is_wanted)?;
        rows[at..].rotate_left(1);
        rows.last().map(|row| row.bytes.clone())
    }

    pub(super) fn put(&self, file: u64, start: u64, bytes: Bytes) {
        let rows = &mut *self.rows.borrow_mut();
        rows.retain(|row| row.start != start || row.file != file);
        rows.push(Row { file, start, bytes });
        let mut total: usize = rows.iter().map(Row::cost).sum();
        let mut evicted = 0;
        while total > self.capacity
            && let Some(row) = rows.get(evicted)
        {
            total -= row.cost();
            evicted += 1;
        }
        rows.drain(..evicted);
    }

    /// Evicts the stale rows of `file` that start at or after `from`.
    pub(super) fn invalidate_from(&self, file: u64, from: u64) {
        let mut rows = self.rows.borrow_mut();
        rows.retain(|row| row.file != file || row.start < from);
    }
}

impl Row {
    /// The row's charge against the capacity. The minimum charge bounds the number of short rows.
    fn cost(&self) -> usize {
        self.bytes.len().max(ROW_CLOSED_BYTES)
    }
}
