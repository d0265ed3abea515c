//! The path of a write: append, wait until durable, apply in log order, answer.
//!
//! There is no dedicated applier task. A task whose entry is durable applies all durable entries, in log order; a
//! future that is dropped on the way leaves its entry in the queue for the next. An entry that is not durable is not
//! visible.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use super::core::Core;
use super::entry::{Content, Entry};
use super::health::Effect;
use super::machine::Machine;
use super::ranges::{Behind, NOT_LOGGED};
use crate::log::{Log, LogRecord};
use crate::{Error, ErrorKind, Result, Runtime, Storage};

/// Where a submitter finds the reply to its entry. Plain batches have none: their submitters only wait until they are
/// applied.
pub(crate) struct ReplySlot<M: Machine> {
    /// The replies to all entries that were submitted at once.
    pub replies: Replies<M>,
    pub place: usize,
}

/// The replies to entries that were submitted at once, as far as they are known.
pub(crate) type Replies<M> = Arc<Mutex<Vec<Option<<M as Machine>::Reply>>>>;

impl<M: Machine> ReplySlot<M> {
    pub(super) fn put(&self, reply: M::Reply) {
        let mut replies = self.replies.lock();
        if replies.len() <= self.place {
            replies.resize_with(self.place + 1, || None);
        }
        replies[self.place] = Some(reply);
    }
}

/// An entry between the log and the state. It is committed as soon as it is durable: no other node votes in its range.
pub(crate) struct Pending<M: Machine> {
    pub range: u32,
    pub entry: Entry,
    pub reply: Option<ReplySlot<M>>,
    /// Whether it takes effect atomically with the next one.
    pub goes_on: bool,
    /// Log positions before and behind its record.
    pub start: u64,
    pub position: u64,
}

impl<M: Machine> Pending<M> {
    /// An entry that is yet to be appended.
    pub(crate) fn new(range: u32, entry: Entry, reply: Option<ReplySlot<M>>) -> Self {
        Self {
            range,
            entry,
            reply,
            goes_on: false,
            start: 0,
            position: 0,
        }
    }
}

/// The end of the log and the entries that wait behind it. One lock, held for the time of a copy.
pub(crate) struct Commit<S: Storage, M: Machine> {
    pub log: Log<S::Writer>,
    /// The segment before, as long as it is being synced.
    pub previous: Option<Log<S::Writer>>,
    /// Segments that are still there, with the position at which each begins; the last is `log`'s.
    pub segments: VecDeque<(u64, u64)>,
    pub pending: VecDeque<Pending<M>>,
    pub next_index: u64,
    pub last_time_ms: u64,
    /// Everything up to here has reached the durability that answers need.
    pub durable_upto: u64,
    /// Counts the repairs of the log. Positions mean something within one epoch only.
    pub epoch: u64,
    /// Everything that was appended in earlier epochs lies before this, in the log as it was repaired last.
    pub repaired: Ticket,
    /// The entries that were taken back when there was no room for them.
    pub taken_back: Option<TakenBack>,
    pub rotating: bool,
    /// Set while the log is repaired.
    pub repairing: bool,
    /// Why the log could not be repaired. Nothing becomes durable any more, and no repair is tried again: entries may
    /// be missing from it.
    pub broken: Option<Error>,
    /// Position at which the log was opened.
    pub opened_at: u64,
    /// Log operations of ranges since the log failed, see [`ranges`](super::ranges).
    pub behind: Behind,
}

/// The last entries of an epoch, which found no room and were taken back.
#[derive(Clone, Debug)]
pub(crate) struct TakenBack {
    pub epoch: u64,
    /// Entries up to here were durable, and stay.
    pub kept_upto: u64,
    /// The error that their submitters get, once the log does not have them any more.
    pub error: Option<Error>,
}

/// A submitted entry: where it ends in the log, and in which epoch that was.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket {
    pub epoch: u64,
    pub position: u64,
}

impl<S: Storage, M: Machine> Commit<S, M> {
    /// The next entry of a store that is one range. Its time is the host's even after a step back, as reads go by that
    /// clock too.
    pub(crate) fn next_entry(&mut self, now_ms: u64, seed: u64, payload: Bytes) -> Entry {
        let index = self.next_index;
        self.next_index += 1;
        Entry {
            term: 1,
            index,
            time_ms: now_ms,
            seed,
            content: Content::Command(payload),
        }
    }

    /// Logs entries and queues them. Returns the length of their payloads.
    fn append(&mut self, entries: impl Iterator<Item = Pending<M>>) -> usize {
        let mut entries = entries.peekable();
        let (mut atomic, mut bytes) = (Vec::new(), 0);
        while let Some(mut pending) = entries.next() {
            bytes += pending.entry.payload().len();
            self.last_time_ms = pending.entry.time_ms;
            if M::HAS_RANGES {
                pending.goes_on &= entries.peek().is_some();
                if pending.goes_on || !atomic.is_empty() {
                    let is_last = !pending.goes_on;
                    atomic.push(pending);
                    if is_last {
                        self.append_atomic(&mut atomic);
                    }
                    continue;
                }
            }
            pending.start = self.log.end();
            pending.position = self.log_record(&pending.entry.record(pending.range));
            self.pending.push_back(pending);
        }
        bytes
    }

    /// Returns the position behind the record. A failure is kept: the appending task checks for it before it releases
    /// the lock.
    pub(super) fn log_record(&mut self, record: &LogRecord<'_>) -> u64 {
        if self.repairing || self.behind.error.is_some() {
            self.behind.ranges.insert(record.range);
            return NOT_LOGGED;
        }
        self.log.append(record).unwrap_or_else(|error| {
            self.behind.error = Some(error);
            self.behind.ranges.insert(record.range);
            NOT_LOGGED
        })
    }

    /// All pending entries lie in this log.
    pub(super) fn pending_is_in(&mut self, log: &Log<S::Writer>) {
        for pending in &mut self.pending {
            (pending.start, pending.position) = (log.start(), log.end());
        }
    }

    /// Takes the oldest entry off the queue, if it is durable.
    pub(super) fn next_durable(&mut self) -> Option<Pending<M>> {
        if self.pending.front()?.position > self.durable_upto {
            return None;
        }
        self.pending.pop_front()
    }
}

impl<S: Storage, R: Runtime, M: Machine> Core<S, R, M> {
    /// Appends the entries that `make` gives, in ranges in which no other node votes. Their order is fixed when this
    /// returns.
    ///
    /// # Errors
    /// `Full`, `ReadOnly` and `Closed`: then nothing was written.
    pub(crate) fn append<E: Iterator<Item = Pending<M>>>(
        &self,
        effect: Effect,
        make: impl FnOnce(&mut Commit<S, M>) -> E,
    ) -> Result<Ticket> {
        let mut commit = self.log.commit.lock();
        if M::HAS_RANGES
            && let Some(error) = &commit.broken
        {
            // This error is final; a refusal by `health` is not.
            return Err(error.clone());
        }
        self.health.check_takes(effect)?;
        let entries = make(&mut commit);
        let bytes = commit.append(entries);
        if !M::HAS_RANGES
            && let Some(error) = commit.behind.error.take()
        {
            return Err(self.refuse_append(commit, error));
        }
        self.log.pending_bytes.fetch_add(bytes, Relaxed);
        Ok(self.appended(commit))
    }

    /// The last entry could not be appended: nothing of it has reached the storage.
    #[cold]
    fn refuse_append(&self, mut commit: MutexGuard<'_, Commit<S, M>>, error: Error) -> Error {
        commit.pending.pop_back();
        commit.next_index -= 1;
        let epoch = commit.epoch;
        drop(commit);
        self.repair(&error, epoch);
        match error.kind() {
            ErrorKind::Full => error,
            _ => error.into_kind(ErrorKind::ReadOnly),
        }
    }

    /// Completes an append: returns its ticket, and starts a rotation if the segment is full, or a repair if the log
    /// failed.
    pub(super) fn appended(&self, mut commit: MutexGuard<'_, Commit<S, M>>) -> Ticket {
        let mut repairs = None;
        if M::HAS_RANGES {
            // Under the same lock: nothing may be logged behind a record that was not.
            let failed = commit.behind.error.take();
            repairs = failed.filter(|error| commit.begin_repair(self, error));
        }
        let ticket = Ticket {
            position: commit.log.end(),
            epoch: commit.epoch,
        };
        let full = commit.log.bytes() >= self.options.segment_bytes
            && !commit.rotating
            && !commit.repairing;
        commit.rotating |= full;
        self.counters
            .log_bytes
            .store(commit.log.end() - commit.opened_at, Relaxed);
        let (segments, segment) = (commit.segments.len(), commit.log.segment());
        drop(commit);
        if let Some(error) = repairs {
            self.spawn_repair(error);
        }
        if full {
            self.rotate(ticket.epoch);
        }
        if M::HAS_RANGES {
            self.trim_log(segments, segment);
        } else if ticket.position >= self.reserve.grows_at() {
            self.grow_reserve();
        }
        ticket
    }
}
