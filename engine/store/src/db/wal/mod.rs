//! The write-ahead log of an open store: its segments, and the queue of entries that are logged but not yet applied.
//!
//! [`Wal`] never starts a task. Where a rotation or a repair is due it says so, and its caller runs it. A position is
//! an offset in the concatenation of all segments, and has a meaning within one epoch only: a repair begins a new one.

mod append;
mod atomic;
mod durable;
mod entry;
mod reader;
mod repair;
mod segments;
mod void;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

use parking_lot::{Mutex, MutexGuard};

use super::context::Context;
use crate::log::{Cut, Log};
use crate::sorted::SortedSet;
use crate::{Error, Runtime, Storage};

pub(crate) use append::NOT_LOGGED;
pub use append::{Appended, Pending};
pub(crate) use atomic::entries_of;
pub(crate) use durable::Reached;
pub use entry::{Content, Entry};
pub(crate) use reader::WalReader;

/// The queue keeps the memory for this many entries.
const KEPT_QUEUE_LEN: usize = 16 << 10;

/// Where an append has ended. Everything before it is durable when it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[must_use = "what was appended is not durable until it has been awaited"]
pub struct Ticket {
    pub(crate) epoch: u64,
    pub(crate) position: u64,
}

/// A segment that has not been removed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Segment {
    pub id: u64,
    /// The position at which it begins.
    pub start: u64,
}

/// See the module. `T` is where the reply to an entry goes.
pub(crate) struct Wal<S: Storage, R, T> {
    context: Arc<Context<S, R>>,
    tail: Mutex<Tail<S, T>>,
    /// The position after the last applied entry.
    applied: AtomicU64,
    /// The length of the payloads of pending entries.
    pending_bytes: AtomicUsize,
    is_replaying: AtomicBool,
    /// Torn tails that replay has cut off.
    cuts: Mutex<Vec<Cut>>,
}

/// The end of the log. Its lock is held for the time of a copy, never for I/O.
struct Tail<S: Storage, T> {
    log: Log<S::Writer>,
    /// The segment before, while a rotation syncs it.
    previous: Option<Log<S::Writer>>,
    /// Oldest first; the last is that of `log`.
    segments: VecDeque<Segment>,
    /// Those before `segments` that replay does not need, and that are kept for other nodes. Oldest first.
    retained: VecDeque<Segment>,
    pending: VecDeque<Pending<T>>,
    /// The index that [`WalGuard::next_entry`] assigns.
    next_index: u64,
    last_time_ms: u64,
    /// Everything up to here is as durable as replies require.
    durable_upto: u64,
    /// The end of the log when the store was opened.
    opened_at: u64,
    epoch: u64,
    /// Everything that was appended in earlier epochs lies before this.
    repaired: Ticket,
    rolled_back: Option<repair::RolledBack>,
    is_rotating: bool,
    is_repairing: bool,
    /// Why a record could not be appended, until the repair begins.
    append_error: Option<Error>,
    /// Ranges with records that the log lacks because it has failed.
    unlogged_ranges: SortedSet<u32>,
    /// Why the log could not be repaired. This is final, as entries may be missing from it.
    broken: Option<Error>,
}

/// Exclusive access to the end of the log.
pub(crate) struct WalGuard<'a, S: Storage, R, T> {
    wal: &'a Wal<S, R, T>,
    tail: MutexGuard<'a, Tail<S, T>>,
}

impl<S: Storage, T> Tail<S, T> {
    fn end(&self) -> Ticket {
        Ticket {
            epoch: self.epoch,
            position: self.log.end(),
        }
    }

    /// False once the log has failed, until it is repaired.
    #[inline]
    fn takes_records(&self) -> bool {
        !self.is_repairing && self.append_error.is_none()
    }

    /// Takes constant time, so that it can follow every append.
    fn debug_check(&self) {
        debug_assert!(self.repaired.epoch <= self.epoch);
        debug_assert!(self.durable_upto <= self.log.end());
        debug_assert!(self.previous.is_none() || self.log.is_held());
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
    /// A log that is yet to be replayed.
    pub(crate) fn new(context: Arc<Context<S, R>>, last_segment: u64) -> Self {
        let tail = Tail {
            log: Log::unopened(last_segment),
            previous: None,
            segments: VecDeque::new(),
            retained: VecDeque::new(),
            pending: VecDeque::new(),
            next_index: 1,
            last_time_ms: 0,
            durable_upto: 0,
            opened_at: 0,
            epoch: 0,
            repaired: Ticket::default(),
            rolled_back: None,
            is_rotating: false,
            is_repairing: false,
            append_error: None,
            unlogged_ranges: SortedSet::new(),
            broken: None,
        };
        Self {
            context,
            tail: Mutex::new(tail),
            applied: AtomicU64::new(0),
            pending_bytes: AtomicUsize::new(0),
            is_replaying: AtomicBool::new(true),
            cuts: Mutex::default(),
        }
    }

    #[inline]
    pub(crate) fn lock(&self) -> WalGuard<'_, S, R, T> {
        WalGuard {
            wal: self,
            tail: self.tail.lock(),
        }
    }

    /// Queues entries that were read from the log. Returns the position up to which they have to be applied.
    pub(crate) fn queue_replayed(&self, entries: &mut VecDeque<Pending<T>>) -> u64 {
        let bytes = entries.iter().map(Pending::payload_len).sum();
        self.pending_bytes.fetch_add(bytes, Relaxed);
        let mut tail = self.tail.lock();
        debug_assert!(tail.pending.is_empty() && self.is_replaying());
        std::mem::swap(&mut tail.pending, entries);
        tail.durable_upto = tail
            .pending
            .back()
            .map_or(tail.durable_upto, |last| last.position);
        tail.durable_upto
    }

    /// Continues with `log` after all segments were read. Unless it `is_sound`, it has to be repaired first.
    pub(crate) fn resume(
        &self,
        log: Log<S::Writer>,
        is_sound: bool,
        next_index: u64,
        time_ms: u64,
    ) {
        let mut tail = self.tail.lock();
        if (tail.segments.back()).is_none_or(|last| last.id != log.segment()) {
            tail.segments.push_back(Segment {
                id: log.segment(),
                start: log.start(),
            });
        }
        (tail.durable_upto, tail.opened_at) = (log.end(), log.end());
        (tail.next_index, tail.last_time_ms) = (next_index, time_ms);
        tail.is_repairing = !is_sound;
        let applied = tail.pending.front().map_or(log.end(), |first| first.start);
        self.applied.store(applied, Release);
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

    pub(crate) fn cuts(&self) -> Vec<Cut> {
        self.cuts.lock().clone()
    }

    /// The position after the last applied entry.
    #[inline]
    pub(crate) fn applied(&self) -> u64 {
        self.applied.load(Acquire)
    }

    /// Whether the pending entries leave room for more within the memory budget.
    #[inline]
    pub(crate) fn has_room(&self) -> bool {
        self.pending_bytes.load(Relaxed) < self.context.budget.pending_bytes()
    }

    /// Moves the durable entries from the queue to `taken`, which is empty. The caller holds the right to apply.
    #[inline]
    pub(crate) fn take_durable(&self, taken: &mut VecDeque<Pending<T>>) {
        // Replay and bursts leave a long queue's memory behind.
        taken.shrink_to(KEPT_QUEUE_LEN);
        let mut tail = self.tail.lock();
        let durable_upto = tail.durable_upto;
        let is_durable = |pending: &Pending<T>| pending.position <= durable_upto;
        if tail.pending.back().is_some_and(is_durable) {
            std::mem::swap(&mut tail.pending, taken);
        }
        taken.extend(std::iter::from_fn(|| {
            tail.pending.pop_front_if(|first| is_durable(first))
        }));
        if taken.is_empty() {
            // A segment's header may follow the last entry, and a task may be waiting for the position after it.
            self.applied.fetch_max(durable_upto, Release);
        }
    }

    /// Returns entries that were taken and not applied to the front of the queue.
    pub(crate) fn return_unapplied(&self, taken: &mut VecDeque<Pending<T>>) {
        if !taken.is_empty() {
            let mut tail = self.tail.lock();
            taken.append(&mut tail.pending);
            std::mem::swap(&mut tail.pending, taken);
        }
    }

    /// Releases the memory that entries with so many bytes of payload were charged.
    #[inline]
    pub(crate) fn release(&self, bytes: usize) {
        let before = self.pending_bytes.fetch_sub(bytes, Relaxed);
        debug_assert!(before >= bytes);
    }

    /// Records that all entries up to a position are applied.
    #[inline]
    pub(crate) fn set_applied(&self, position: u64) {
        self.applied.store(position, Release);
    }
}

impl<S: Storage, R: Runtime, T> WalGuard<'_, S, R, T> {
    /// The ticket of everything that was appended so far.
    pub(crate) fn end(&self) -> Ticket {
        self.tail.end()
    }

    /// The entries that are yet to be applied, oldest first, without those that the applier has taken.
    pub(crate) fn pending(&self) -> &VecDeque<Pending<T>> {
        &self.tail.pending
    }

    /// The time of the last entry.
    pub(crate) fn last_time_ms(&self) -> u64 {
        self.tail.last_time_ms
    }

    pub(crate) fn is_repairing(&self) -> bool {
        self.tail.is_repairing
    }

    /// Whether the log has not failed since the ticket was issued.
    pub(crate) fn is_intact_since(&self, ticket: Ticket) -> bool {
        self.tail.epoch == ticket.epoch && !self.tail.is_repairing
    }

    /// Fails if the log could not be repaired.
    pub(crate) fn check_not_broken(&self) -> crate::Result<()> {
        self.tail.broken.clone().map_or(Ok(()), Err)
    }
}
