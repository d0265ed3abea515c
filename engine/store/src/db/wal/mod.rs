//! The write-ahead log of an open store: its segments, and the queue of entries that are logged but not yet applied.
//!
//! [`Wal`] never spawns a task: it reports when a rotation or repair is due, and its caller runs it. A position is an
//! offset in the concatenation of all segments, and is valid only within one epoch. Each repair begins a new epoch.

mod append;
mod atomic;
mod durable;
mod entry;
mod reader;
mod repair;
mod resume;
mod segments;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

use parking_lot::{Mutex, MutexGuard};

use super::ReplayEnd;
use super::context::Context;
use crate::log::{SegmentWriter, TornTail};
use crate::sorted::SortedSet;
use crate::{Error, Result, Runtime, Storage, Writer};

pub(crate) use append::NOT_LOGGED;
pub use append::{AppendResult, PendingEntry};
pub(crate) use atomic::split_atomic_record;
pub(crate) use durable::DurabilityResult;
pub use entry::{Content, Entry};
pub(crate) use reader::WalReader;

/// The capacity, in entries, to which the apply queue shrinks after a burst.
const RETAINED_QUEUE_CAPACITY: usize = 16 << 10;

/// The WAL position at the end of an append. Once it is durable, so is everything before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[must_use = "what was appended is not durable until it has been awaited"]
pub struct WalAppendEnd {
    pub(crate) epoch: u64,
    pub(crate) position: u64,
}

/// A WAL segment that still exists.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Segment {
    pub id: u64,
    /// The WAL position of the segment's first byte.
    pub start: u64,
}

impl Segment {
    fn of(log: &SegmentWriter<impl Writer>) -> Self {
        let (id, start) = (log.segment(), log.start());
        Self { id, start }
    }
}

/// The write-ahead log and its queue of unapplied entries. `T` receives an entry's result.
pub(crate) struct Wal<S: Storage, R, T> {
    context: Arc<Context<S, R>>,
    tail: Mutex<Tail<S, T>>,
    /// The position after the last applied entry.
    applied_upto: AtomicU64,
    /// The total payload size of the pending entries.
    pending_bytes: AtomicUsize,
    is_replaying: AtomicBool,
    /// Torn tails that replay has truncated.
    truncations: Mutex<Vec<TornTail>>,
}

/// The mutable state at the end of the WAL. Its lock is held only for in-memory copies, never during I/O.
struct Tail<S: Storage, T> {
    log: SegmentWriter<S::Writer>,
    /// The previous segment, while a rotation syncs it.
    previous: Option<SegmentWriter<S::Writer>>,
    /// The live segments, oldest first. The last is the one that `log` writes.
    segments: VecDeque<Segment>,
    /// Older segments that replay no longer needs but that are kept for other nodes, oldest first.
    retained: VecDeque<Segment>,
    pending: VecDeque<PendingEntry<T>>,
    /// The index that [`WalGuard::next_entry`] assigns.
    next_index: u64,
    last_time_ms: u64,
    /// The position up to which the WAL is durable enough to acknowledge writes.
    durable_upto: u64,
    /// The WAL's end position when the store was opened.
    position_at_open: u64,
    epoch: u64,
    /// The end of the last repair. It covers all entries appended in earlier epochs.
    last_repair_end: WalAppendEnd,
    rollback: Option<repair::Rollback>,
    is_rotating: bool,
    is_repairing: bool,
    /// The error of a failed append, kept until the repair begins.
    append_error: Option<Error>,
    /// Ranges that have records missing from the WAL because of a failure.
    unlogged_ranges: SortedSet<u32>,
    /// The error of a failed repair. It is permanent, because entries may be missing from the WAL.
    fatal_error: Option<Error>,
}

/// Exclusive access to the WAL's tail.
pub(crate) struct WalGuard<'a, S: Storage, R, T> {
    wal: &'a Wal<S, R, T>,
    tail: MutexGuard<'a, Tail<S, T>>,
}

impl<S: Storage, T> Tail<S, T> {
    fn end(&self) -> WalAppendEnd {
        WalAppendEnd {
            epoch: self.epoch,
            position: self.log.end(),
        }
    }

    /// Whether records can be appended: `false` from a failure until its repair.
    #[inline]
    fn accepts_records(&self) -> bool {
        !self.is_repairing && self.append_error.is_none()
    }

    /// Checks invariants in constant time, so that it can run after every append.
    fn debug_check(&self) {
        debug_assert!(self.last_repair_end.epoch <= self.epoch);
        debug_assert!(self.durable_upto <= self.log.end());
        debug_assert!(self.previous.is_none() || self.log.is_buffering());
        debug_assert!(
            (self.segments.back()).is_some_and(|last| last.id == self.log.segment()),
            "the last segment is the one that is appended to"
        );
        debug_assert!(
            (self.pending.front().zip(self.pending.back()))
                .is_none_or(|(first, last)| first.position <= last.position),
            "entries are applied in the order of the log"
        );
    }
}

impl<S: Storage, R: Runtime, T> Wal<S, R, T> {
    /// Creates a WAL that has not been replayed yet.
    pub(crate) fn new(context: Arc<Context<S, R>>, last_segment: u64) -> Self {
        let tail = Tail {
            log: SegmentWriter::unopened(last_segment),
            previous: None,
            segments: VecDeque::new(),
            retained: VecDeque::new(),
            pending: VecDeque::new(),
            next_index: 1,
            last_time_ms: 0,
            durable_upto: 0,
            position_at_open: 0,
            epoch: 0,
            last_repair_end: WalAppendEnd::default(),
            rollback: None,
            is_rotating: false,
            is_repairing: false,
            append_error: None,
            unlogged_ranges: SortedSet::new(),
            fatal_error: None,
        };
        Self {
            context,
            tail: Mutex::new(tail),
            applied_upto: AtomicU64::new(0),
            pending_bytes: AtomicUsize::new(0),
            is_replaying: AtomicBool::new(true),
            truncations: Mutex::default(),
        }
    }

    #[inline]
    pub(crate) fn lock(&self) -> WalGuard<'_, S, R, T> {
        WalGuard {
            wal: self,
            tail: self.tail.lock(),
        }
    }

    /// Queues replayed entries. Returns the position up to which they must be applied.
    pub(crate) fn queue_replayed(&self, entries: &mut VecDeque<PendingEntry<T>>) -> u64 {
        let bytes = entries.iter().map(PendingEntry::payload_len).sum();
        self.pending_bytes.fetch_add(bytes, Relaxed);
        let mut tail = self.tail.lock();
        debug_assert!(tail.pending.is_empty() && self.is_replaying());
        std::mem::swap(&mut tail.pending, entries);
        if let Some(last) = tail.pending.back() {
            tail.durable_upto = last.position;
        }
        tail.durable_upto
    }

    /// Resumes appending to `log` after replay. Unless `is_writable`, it must be repaired first.
    pub(crate) fn resume(&self, log: SegmentWriter<S::Writer>, is_writable: bool, end: &ReplayEnd) {
        let mut tail = self.tail.lock();
        if (tail.segments.back()).is_none_or(|last| last.id != log.segment()) {
            tail.segments.push_back(Segment::of(&log));
        }
        (tail.durable_upto, tail.position_at_open) = (log.end(), log.end());
        (tail.next_index, tail.last_time_ms) = (end.next_index, end.time_ms);
        tail.is_repairing = !is_writable;
        let applied = tail.pending.front().map_or(log.end(), |first| first.start);
        self.applied_upto.store(applied, Release);
        tail.log = log;
        tail.debug_check();
    }

    pub(crate) fn end_replay(&self) {
        self.is_replaying.store(false, SeqCst);
        self.context.notify();
    }

    #[inline]
    pub(crate) fn is_replaying(&self) -> bool {
        self.is_replaying.load(SeqCst)
    }

    pub(crate) fn truncations(&self) -> Vec<TornTail> {
        self.truncations.lock().clone()
    }

    #[inline]
    pub(crate) fn applied_upto(&self) -> u64 {
        self.applied_upto.load(Acquire)
    }

    /// Whether the pending entries are below their memory budget.
    #[inline]
    pub(crate) fn has_capacity(&self) -> bool {
        self.pending_bytes.load(Relaxed) < self.context.budget.pending_bytes()
    }

    /// Moves the durable entries from the queue to `taken`, which must be empty. The caller holds the apply lock.
    #[inline]
    pub(crate) fn take_durable(&self, taken: &mut VecDeque<PendingEntry<T>>) {
        // Free the excess capacity left by replay or a burst of writes.
        taken.shrink_to(RETAINED_QUEUE_CAPACITY);
        let mut tail = self.tail.lock();
        let durable_upto = tail.durable_upto;
        let is_durable = |pending: &PendingEntry<T>| pending.position <= durable_upto;
        if tail.pending.back().is_some_and(is_durable) {
            std::mem::swap(&mut tail.pending, taken);
        }
        taken.extend(std::iter::from_fn(|| {
            tail.pending.pop_front_if(|first| is_durable(first))
        }));
        if taken.is_empty() {
            // Advance past a segment header that follows the last entry: a task may be waiting for the position after it.
            self.applied_upto.fetch_max(durable_upto, Release);
        }
    }

    /// Puts taken but unapplied entries back at the front of the queue.
    pub(crate) fn return_unapplied(&self, taken: &mut VecDeque<PendingEntry<T>>) {
        if !taken.is_empty() {
            let mut tail = self.tail.lock();
            taken.append(&mut tail.pending);
            std::mem::swap(&mut tail.pending, taken);
        }
    }

    /// Releases `bytes` of payload from the pending entries' memory budget.
    #[inline]
    pub(crate) fn release(&self, bytes: usize) {
        let before = self.pending_bytes.fetch_sub(bytes, Relaxed);
        debug_assert!(before >= bytes);
    }

    /// Records that all entries up to `position` are applied.
    #[inline]
    pub(crate) fn set_applied(&self, position: u64) {
        self.applied_upto.store(position, Release);
    }
}

impl<S: Storage, R: Runtime, T> WalGuard<'_, S, R, T> {
    /// Returns the end of everything appended so far.
    pub(crate) fn end(&self) -> WalAppendEnd {
        self.tail.end()
    }

    /// The unapplied entries, oldest first, excluding those that the applier has taken.
    pub(crate) fn pending(&self) -> &VecDeque<PendingEntry<T>> {
        &self.tail.pending
    }

    pub(crate) fn last_time_ms(&self) -> u64 {
        self.tail.last_time_ms
    }

    pub(crate) fn is_repairing(&self) -> bool {
        self.tail.is_repairing
    }

    /// Whether the log has not failed since the append.
    pub(crate) fn is_intact_since(&self, append_end: WalAppendEnd) -> bool {
        self.tail.epoch == append_end.epoch && !self.tail.is_repairing
    }

    /// Fails if a WAL repair has failed permanently.
    pub(crate) fn check_not_broken(&self) -> Result<()> {
        self.tail.fatal_error.clone().map_or(Ok(()), Err)
    }
}
