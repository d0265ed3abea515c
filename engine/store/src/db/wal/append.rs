//! Appends records, and queues the entries that are committed as soon as they are durable.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

use super::{Content, Entry, Ticket, WalGuard, atomic};
use crate::db::context::OnFull;
use crate::log::LogRecord;
use crate::{Error, ErrorKind, Result, Runtime, Storage};

/// The position of a record that the log lacks because it has failed.
pub(crate) const NOT_LOGGED: u64 = u64::MAX;

/// Records are handed to the writer in groups of about this many bytes of payload.
const MAX_STAGED_BYTES: usize = 256 << 10;

/// An entry that is logged and not yet applied. No other node votes on it, so it is committed once it is durable.
pub struct Pending<T> {
    pub(crate) range: u32,
    pub(crate) entry: Entry,
    /// Where its reply goes.
    pub(crate) waiter: Option<T>,
    /// Whether it takes effect atomically with the next one.
    pub(crate) continues: bool,
    /// The positions before and after its record.
    pub(crate) start: u64,
    pub(crate) position: u64,
}

impl<T> Pending<T> {
    /// An entry that is yet to be appended.
    pub(crate) fn new(range: u32, entry: Entry, waiter: Option<T>) -> Self {
        Self {
            range,
            entry,
            waiter,
            continues: false,
            start: 0,
            position: 0,
        }
    }

    pub(crate) fn payload_len(&self) -> usize {
        self.entry.payload().len()
    }
}

/// The outcome of an append, and the background work that it has made due.
pub struct Appended {
    /// The end of the log.
    pub(crate) ticket: Ticket,
    /// The entry was not logged and has been rolled back.
    pub(crate) rejection: Option<Error>,
    /// The log has failed with this error, and the caller has to run the repair.
    pub(crate) repair: Option<Error>,
    /// The segment is full, and the caller has to run the rotation.
    pub(crate) rotates: bool,
    /// The segment that is appended to, and how many there are.
    pub(crate) segment: u64,
    pub(crate) segments: usize,
}

impl<S: Storage, R: Runtime, T> WalGuard<'_, S, R, T> {
    /// The next entry of a store with a single sequence of entries. Its time is the host's even after a step back, as
    /// reads use that clock too.
    pub(crate) fn next_entry(&mut self, now_ms: u64, seed: u64, payload: Bytes) -> Entry {
        let index = self.tail.next_index;
        self.tail.next_index += 1;
        Entry {
            term: 1,
            index,
            time_ms: now_ms,
            seed,
            content: Content::Command(payload),
        }
    }

    /// Logs entries and queues them. Entries that are atomic share one record.
    pub(crate) fn append(&mut self, entries: impl Iterator<Item = Pending<T>>) {
        let mut entries = entries.peekable();
        // The first entry in the queue that is not staged, and the first that is not with the writer.
        let mut unstaged = self.tail.pending.len();
        let (mut unwritten, mut bytes) = (unstaged, 0);
        while let Some(mut pending) = entries.next() {
            let is_last = entries.peek().is_none();
            bytes += pending.payload_len();
            pending.continues &= !is_last;
            let continues = pending.continues;
            self.tail.last_time_ms = pending.entry.time_ms;
            self.tail.pending.push_back(pending);
            if continues {
                continue;
            }
            self.stage(unstaged);
            unstaged = self.tail.pending.len();
            if is_last || bytes >= MAX_STAGED_BYTES {
                self.write_staged(unwritten);
                self.wal.pending_bytes.fetch_add(bytes, Relaxed);
                (unwritten, bytes) = (unstaged, 0);
            }
        }
    }

    /// Encodes the queue's entries from `first` on as one record, unless the log has failed.
    #[inline]
    fn stage(&mut self, first: usize) {
        let tail = &mut *self.tail;
        let start = tail.log.end();
        let head = &tail.pending[first];
        let position = if !tail.takes_records() {
            NOT_LOGGED
        } else if head.continues {
            let payload = atomic::payload_of(tail.pending.range(first..));
            tail.log.stage(&atomic::record_of(head, &payload))
        } else {
            tail.log.stage(&head.entry.record(head.range))
        };
        for pending in tail.pending.range_mut(first..) {
            (pending.start, pending.position) = (start, position);
        }
    }

    /// Hands the records of the queue's entries from `first` on to the writer. [`Self::finish`] handles a failure.
    #[inline]
    fn write_staged(&mut self, first: usize) {
        let tail = &mut *self.tail;
        if tail.takes_records() {
            tail.append_error = tail.log.write_staged().err();
        }
        if !tail.takes_records() {
            for pending in tail.pending.range_mut(first..) {
                (pending.start, pending.position) = (tail.log.end(), NOT_LOGGED);
                tail.unlogged_ranges.insert(pending.range);
            }
        }
    }

    /// Logs entries without queueing them, and returns the position after each. See [`Self::log_record`].
    pub(crate) fn log_entries(&mut self, range: u32, entries: &[Arc<Entry>]) -> Vec<u64> {
        let tail = &mut *self.tail;
        let mut positions = Vec::with_capacity(entries.len());
        let (mut written, mut written_upto) = (0, tail.log.end());
        for entry in entries {
            tail.last_time_ms = entry.time_ms;
            if !tail.takes_records() {
                continue;
            }
            let position = tail.log.stage(&entry.record(range));
            positions.push(position);
            if positions.len() == entries.len()
                || position - written_upto >= MAX_STAGED_BYTES as u64
            {
                match tail.log.write_staged() {
                    Ok(_) => (written, written_upto) = (positions.len(), position),
                    Err(error) => tail.append_error = Some(error),
                }
            }
        }
        if written < entries.len() {
            positions.truncate(written);
            positions.resize(entries.len(), NOT_LOGGED);
            tail.unlogged_ranges.insert(range);
        }
        positions
    }

    /// Logs a record and returns the position after it, or [`NOT_LOGGED`]. [`Self::finish`] handles the failure.
    pub(crate) fn log_record(&mut self, record: &LogRecord<'_>) -> u64 {
        let tail = &mut *self.tail;
        if tail.takes_records() {
            match tail.log.append(record) {
                Ok(position) => return position,
                Err(error) => tail.append_error = Some(error),
            }
        }
        tail.unlogged_ranges.insert(record.range);
        NOT_LOGGED
    }

    /// Logs a copy of an earlier record, so that the segment of the original can be removed.
    ///
    /// # Errors
    /// The log has failed: call [`Self::begin_repair`] before releasing the lock.
    pub(crate) fn log_again(&mut self, record: &LogRecord<'_>) -> Result<u64> {
        self.tail.log.append(record)
    }

    /// Ends an append. A repair begins under the same lock, so that nothing is logged after a record that is missing.
    #[inline]
    pub(crate) fn finish(mut self) -> Appended {
        let (rejection, repair) = match self.tail.append_error.take() {
            Some(error) => self.append_failed(error),
            None => (None, None),
        };
        let context = &self.wal.context;
        let is_full = self.tail.log.bytes() >= context.options.segment_bytes;
        let rotates = is_full && self.begin_rotation();
        let tail = &*self.tail;
        let logged = tail.log.end() - tail.opened_at;
        context.counters.log_bytes.store(logged, Relaxed);
        tail.debug_check();
        Appended {
            ticket: tail.end(),
            rejection,
            repair,
            rotates,
            segment: tail.log.segment(),
            segments: tail.segments.len(),
        }
    }

    /// Returns the error for the writer if its entry is rejected, and the error to repair the log for.
    #[cold]
    fn append_failed(&mut self, error: Error) -> (Option<Error>, Option<Error>) {
        let mut rejection = None;
        if self.wal.context.policy.on_full == OnFull::Reject
            && let Some(last) = self.tail.pending.pop_back()
        {
            // Nothing of it has reached the storage.
            self.wal.release(last.payload_len());
            self.tail.next_index -= 1;
            rejection = Some(match error.kind() {
                ErrorKind::Full => error.clone(),
                _ => error.clone().into_kind(ErrorKind::ReadOnly),
            });
        }
        (rejection, self.begin_repair(&error).then_some(error))
    }
}
