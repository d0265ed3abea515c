//! Appends records, and queues the entries that are committed as soon as they are durable.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;

use super::{Content, Entry, WalAppendEnd, WalGuard, atomic};
use crate::db::as_rejection;
use crate::db::context::OnFull;
use crate::log::LogRecord;
use crate::{Error, Result, Runtime, Storage};

/// The position assigned to a record that is missing from the WAL because of a failure.
pub(crate) const NOT_LOGGED: u64 = u64::MAX;

/// Records are passed to the writer in groups of about this many payload bytes.
const MAX_STAGED_BYTES: usize = 256 << 10;

/// An entry that is logged but not yet applied. It needs no quorum, so it is committed once it is durable.
pub struct PendingEntry<T> {
    pub(crate) range: u32,
    pub(crate) entry: Entry,
    /// The receiver of the entry's result.
    pub(crate) waiter: Option<T>,
    /// Whether the entry is atomic with the next one.
    pub(crate) atomic_with_next: bool,
    /// The WAL positions before and after the entry's record.
    pub(crate) start: u64,
    pub(crate) position: u64,
}

impl<T> PendingEntry<T> {
    /// Creates an entry that has not been appended yet.
    pub(crate) fn new(range: u32, entry: Entry, waiter: Option<T>) -> Self {
        Self {
            range,
            entry,
            waiter,
            atomic_with_next: false,
            start: 0,
            position: 0,
        }
    }

    pub(crate) fn payload_len(&self) -> usize {
        self.entry.payload().len()
    }
}

/// The result of an append, including any background work that the caller must start.
pub struct AppendResult {
    /// The end of the WAL after the append.
    pub(crate) append_end: WalAppendEnd,
    /// Set if the entry was not logged and has been rolled back.
    pub(crate) rejection: Option<Error>,
    /// Set if the WAL has failed, in which case the caller must run the repair.
    pub(crate) repair_cause: Option<Error>,
    /// Whether the segment is full, in which case the caller must run the rotation.
    pub(crate) needs_rotation: bool,
    /// The current segment's ID, and the number of live segments.
    pub(crate) segment: u64,
    pub(crate) segment_count: usize,
}

impl<S: Storage, R: Runtime, T> WalGuard<'_, S, R, T> {
    /// Creates the next entry of a single-log store. The timestamp follows the host's clock even after a backward step,
    /// because reads use that clock too.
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

    /// Logs entries and queues them. Atomic entries share one record.
    pub(crate) fn append(&mut self, entries: impl Iterator<Item = PendingEntry<T>>) {
        let mut entries = entries.peekable();
        // Queue indexes of the first entry not yet staged, and of the first not yet passed to the writer.
        let mut unstaged = self.tail.pending.len();
        let (mut unwritten, mut bytes) = (unstaged, 0);
        while let Some(mut pending) = entries.next() {
            let is_last = entries.peek().is_none();
            bytes += pending.payload_len();
            pending.atomic_with_next &= !is_last;
            let continues = pending.atomic_with_next;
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

    /// Encodes the queued entries from index `first` as one record, unless the WAL has failed.
    #[inline]
    fn stage(&mut self, first: usize) {
        let tail = &mut *self.tail;
        let start = tail.log.end();
        let head = &tail.pending[first];
        let position = if !tail.accepts_records() {
            NOT_LOGGED
        } else if head.atomic_with_next {
            let payload = atomic::encode_payload(tail.pending.range(first..));
            tail.log.stage(&atomic::build_record(head, &payload))
        } else {
            tail.log.stage(&head.entry.record(head.range))
        };
        for pending in tail.pending.range_mut(first..) {
            (pending.start, pending.position) = (start, position);
        }
    }

    /// Passes the staged records of the entries from index `first` to the writer. [`Self::finish`] handles a failure.
    #[inline]
    fn write_staged(&mut self, first: usize) {
        let tail = &mut *self.tail;
        if tail.accepts_records() {
            tail.append_error = tail.log.write_staged().err();
        }
        if !tail.accepts_records() {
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
            if !tail.accepts_records() {
                continue;
            }
            let position = tail.log.stage(&entry.record(range));
            positions.push(position);
            let is_last = positions.len() == entries.len();
            if is_last || position - written_upto >= MAX_STAGED_BYTES as u64 {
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
        if tail.accepts_records() {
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
    /// The WAL has failed: call [`Self::begin_repair`] before releasing the lock.
    pub(crate) fn log_copy(&mut self, record: &LogRecord<'_>) -> Result<u64> {
        self.tail.log.append(record)
    }

    /// Completes an append. Any repair begins under the same lock, so that nothing is logged after a missing record.
    #[inline]
    pub(crate) fn finish(mut self) -> AppendResult {
        let (rejection, repair_cause) = match self.tail.append_error.take() {
            Some(error) => self.on_append_error(error),
            None => (None, None),
        };
        let context = &self.wal.context;
        let is_full = self.tail.log.bytes() >= context.options.segment_bytes;
        let needs_rotation = is_full && self.begin_rotation();
        let tail = &*self.tail;
        let logged = tail.log.end() - tail.position_at_open;
        context.counters.log_bytes.store(logged, Relaxed);
        tail.debug_check();
        AppendResult {
            append_end: tail.end(),
            rejection,
            repair_cause,
            needs_rotation,
            segment: tail.log.segment(),
            segment_count: tail.segments.len(),
        }
    }

    /// Handles a failed append. Returns the writer's error if its entry is rejected, and the cause if a repair begins.
    #[cold]
    fn on_append_error(&mut self, error: Error) -> (Option<Error>, Option<Error>) {
        let mut rejection = None;
        if self.wal.context.policy.on_full == OnFull::Reject
            && let Some(last) = self.tail.pending.pop_back()
        {
            // No part of the entry has reached the storage.
            self.wal.release(last.payload_len());
            self.tail.next_index -= 1;
            rejection = Some(as_rejection(error.clone()));
        }
        (rejection, self.begin_repair(&error).then_some(error))
    }
}
