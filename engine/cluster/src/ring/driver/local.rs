//! The local path: writes to and reads of ranges under exclusive ownership, which their replicas grant
//! (`Replica::grant`).
//!
//! Writes are logged as they come. The tasks that wait for them make them durable and apply them, as in a store without
//! a cluster. A read needs no lock: it is valid if the range was under exclusive ownership throughout. Ticks grant
//! ownership, and it is reclaimed when a replica has input to process.

mod clock;
mod full;
mod pipeline;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{
    AtomicBool, AtomicU64,
    Ordering::{AcqRel, Acquire, Relaxed},
};
use std::task::Poll;

use bytes::Bytes;
use parking_lot::Mutex;

use self::full::NOT_WRITTEN;
use super::clients::{Kind, Op};
use super::inner::Inner;
use super::route::Route;
use super::shard::Shard;
use super::view::Consistency;
use crate::ring::effect::{Now, Outcome};
use crate::ring::entry::{Content, EntryExt as _};
use crate::ring::ids::{LogId, RangeId};
use crate::ring::replica::Ownership;
use crate::ring::store::{LocalEntry, Submission, Ticket};
use trilith_redis::collection::Home;
use trilith_redis::command::{Answer, Command, Encoder};
use trilith_redis::slot::RANGE_COUNT;
use trilith_store::sorted::SortedMap;
use trilith_store::{Result, Runtime, Storage};

/// See the module.
pub(super) struct LocalPath {
    /// By range.
    table: Mutex<Vec<Option<Owned>>>,
    slots: Vec<Slot>,
}

struct Owned {
    ownership: Ownership,
    /// The ticket of the last append.
    ticket: Option<Ticket>,
}

/// What can be read of a range without a lock.
#[derive(Default)]
struct Slot {
    /// Counts up when ownership is granted and when it is reclaimed: odd while the range is under exclusive ownership.
    turn: AtomicU64,
    /// The time of its clock when that was last read.
    time_ms: AtomicU64,
    /// It has left the local path for a step back of its clock.
    steps_back: AtomicBool,
    writes: AtomicU64,
    reads: AtomicU64,
}

/// Logged entries, and the indexes of the operations that wait for them.
pub(super) struct Appended<S: Storage, R: Runtime> {
    ticket: Ticket,
    submission: Submission<S, R>,
    places: Vec<(usize, LogId)>,
}

/// The last entries of several ranges, all of them under exclusive ownership.
pub(super) struct Standing {
    last: Vec<(RangeId, LogId)>,
    /// The time that all of their clocks show.
    pub(super) time_ms: u64,
    /// The ticket of the last append to any of them.
    pub(super) ticket: Option<Ticket>,
    /// Whether commands that add data were being rejected.
    pub(super) is_delete_only: bool,
}

/// The outcome of waiting for entries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Finished {
    Applied,
    /// The storage is full, and they have no effect.
    Void,
    /// Their outcome is unknown. They take effect once the log has been repaired or memory flushed, if that can be done.
    Interrupted,
}

impl<S: Storage, R: Runtime> Appended<S, R> {
    /// Whether the operation at `place` was appended.
    pub(super) fn has(&self, place: usize) -> bool {
        let places = &self.places;
        places
            .binary_search_by_key(&place, |&(place, _)| place)
            .is_ok()
    }
}

impl Slot {
    fn note_entry(&self, kind: Kind, time_ms: u64) {
        self.time_ms.store(time_ms, Relaxed);
        // It only changes under the lock of the table.
        let writes = self.writes.load(Relaxed) + u64::from(kind == Kind::Write);
        self.writes.store(writes, Relaxed);
    }
}

impl Default for LocalPath {
    fn default() -> Self {
        let ranges = 0..RANGE_COUNT;
        Self {
            table: Mutex::new(ranges.clone().map(|_| None).collect()),
            slots: ranges.map(|_| Slot::default()).collect(),
        }
    }
}

impl LocalPath {
    fn borrow(&self, range: RangeId, ownership: Ownership) {
        let mut table = self.table.lock();
        let (Some(place), Some(slot)) = (
            table.get_mut(range as usize),
            self.slots.get(range as usize),
        ) else {
            return;
        };
        slot.time_ms.store(ownership.time_ms(), Relaxed);
        slot.steps_back.store(false, Relaxed);
        *place = Some(Owned {
            ownership,
            ticket: None,
        });
        slot.turn.fetch_add(1, AcqRel);
    }

    /// Ends the ownership of a range: nothing more is appended here.
    fn give_up(&self, range: RangeId, now: Now) -> Option<Owned> {
        let mut table = self.table.lock();
        let owned = table.get_mut(range as usize)?.take()?;
        let slot = &self.slots[range as usize];
        slot.steps_back
            .store(owned.ownership.is_ahead(now), Relaxed);
        slot.turn.fetch_add(1, AcqRel);
        Some(owned)
    }

    fn ranges(&self) -> Vec<RangeId> {
        let table = self.table.lock();
        let local = (0..).zip(table.iter()).filter(|(_, place)| place.is_some());
        local.map(|(range, _)| range).collect()
    }

    /// Whether no range is under exclusive ownership.
    pub(super) fn is_empty(&self) -> bool {
        self.table.lock().iter().all(Option::is_none)
    }

    /// Whether a range is under exclusive ownership at this moment.
    pub(super) fn has(&self, range: RangeId) -> bool {
        self.turn(range).is_some()
    }

    /// Changes whenever ownership of a range is granted or reclaimed; `None` while it is not granted.
    pub(super) fn turn(&self, range: RangeId) -> Option<u64> {
        let turn = self.slots.get(range as usize)?.turn.load(Acquire);
        (!turn.is_multiple_of(2)).then_some(turn)
    }

    /// The last entry of a range that is under exclusive ownership.
    pub(super) fn last(&self, range: RangeId) -> Option<LogId> {
        let table = self.table.lock();
        let owned = table.get(range as usize)?.as_ref()?;
        Some(owned.ownership.last())
    }

    /// The last entries of these ranges, if all are under exclusive ownership and no clock has to step back.
    pub(super) fn standing(
        &self,
        ranges: impl ExactSizeIterator<Item = RangeId>,
        now: impl FnOnce() -> Now,
    ) -> Option<Standing> {
        let mut table = self.table.lock();
        let now = now();
        let mut standing = Standing {
            last: Vec::with_capacity(ranges.len()),
            time_ms: now.wall_ms,
            ticket: None,
            is_delete_only: false,
        };
        for range in ranges {
            let owned = table.get(range as usize)?.as_ref()?;
            if owned.ownership.is_ahead(now) {
                return None;
            }
            standing.last.push((range, owned.ownership.last()));
            standing.time_ms = standing.time_ms.max(owned.ownership.time_ms());
            standing.ticket = standing.ticket.max(owned.ticket);
        }
        for &(range, _) in &standing.last {
            self.advance_clock(&mut table, range, standing.time_ms, now);
        }
        Some(standing)
    }

    /// Clients' writes and reads of a range that took the local path.
    pub(super) fn heat(&self, range: RangeId) -> (u64, u64) {
        self.slots.get(range as usize).map_or((0, 0), |slot| {
            (slot.writes.load(Relaxed), slot.reads.load(Relaxed))
        })
    }
}

impl<S: Storage, R: Runtime> Shard<S, R> {
    /// Takes exclusive ownership of every range whose replica grants it.
    pub(super) fn grant(&mut self, now: Now, local: &LocalPath) {
        for (&range, _) in self.lanes.iter().filter(|(_, lane)| lane.is_clear()) {
            if let Some(ownership) = self.node.grant(now, range) {
                local.borrow(range, ownership);
            }
        }
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Returns a range to its replica, once everything that was logged is applied.
    pub(super) fn reclaim(self: &Arc<Self>, range: RangeId) {
        let Some(Owned { ownership, ticket }) = self.local.give_up(range, self.now()) else {
            return;
        };
        let this = Arc::clone(self);
        self.run(async move {
            if let Some(ticket) = ticket
                && let Err(error) = this.store.ranges().finish(ticket).await
            {
                return this.fail(error);
            }
            this.step(this.shard_of(range), |shard, now| {
                shard
                    .node
                    .reclaim(now, range, &ownership, &mut shard.effects);
            });
        });
    }

    pub(super) fn reclaim_all(self: &Arc<Self>) {
        for range in self.local.ranges() {
            self.reclaim(range);
        }
    }

    /// Logs the operations that can take the local path, if there are any. It takes their payloads, unless they may be
    /// voided and tried again. While the store takes no writes, it sets their outcomes instead.
    pub(super) fn append_local(
        self: &Arc<Self>,
        ops: &mut [Op<'_>],
        outcomes: &mut [Option<Outcome>],
    ) -> Option<Appended<S, R>> {
        let is_read_only = self.is_read_only() && self.store.trouble().is_some();
        let mut table = self.local.table.lock();
        let is_owned = |op: &Op<'_>| table.get(op.range as usize).is_some_and(Option::is_some);
        let is_due = |place: usize, op: &Op<'_>| op.kind != Kind::Read && outcomes[place].is_none();
        if !(0..)
            .zip(&*ops)
            .any(|(place, op)| is_due(place, op) && is_owned(op))
        {
            return None;
        }
        let now = self.now();
        if ops.iter().any(|op| clock::is_ahead(&table, op.range, now)) {
            // The replicas hold these writes back until their clocks have stepped back.
            return None;
        }
        let mut places = Vec::with_capacity(ops.len());
        let entries = ops.iter_mut().enumerate().filter_map(|(place, op)| {
            if !is_due(place, op) {
                return None;
            }
            let owned = table.get_mut(op.range as usize)?.as_mut()?;
            let content = match op.kind {
                Kind::Write if self.keeps_reserve() => Content::Command(op.payload.clone()),
                Kind::Write => Content::Command(std::mem::take(&mut op.payload)),
                // This entry only moves the clock forward; the payload is for the read that follows.
                _ => Content::Empty,
            };
            let entry = owned.ownership.next(now, content);
            self.local.slots[op.range as usize].note_entry(op.kind, entry.time_ms);
            places.push((place, entry.id()));
            Some(LocalEntry {
                range: op.range,
                entry,
                continues: op.continues,
            })
        });
        let submission = Submission::default();
        let appended =
            (!is_read_only).then(|| self.store.ranges().append_local(entries, &submission));
        let Some(Ok(ticket)) = appended else {
            drop(table);
            self.refuse_local(ops, outcomes);
            return None;
        };
        for &(place, _) in &places {
            if let Some(Some(owned)) = table.get_mut(ops[place].range as usize) {
                owned.ticket = Some(ticket);
            }
        }
        self.counters.appends.add(1);
        Some(Appended {
            ticket,
            submission,
            places,
        })
    }

    /// Rejects the writes to ranges under exclusive ownership. Their replicas may not know yet that the store takes
    /// none, and would first reclaim the ranges, which waits for entries that cannot be applied.
    #[cold]
    fn refuse_local(self: &Arc<Self>, ops: &[Op<'_>], outcomes: &mut [Option<Outcome>]) {
        for (op, outcome) in ops.iter().zip(outcomes) {
            if op.kind != Kind::Read && self.local.has(op.range) {
                *outcome = Some(NOT_WRITTEN);
            }
        }
        self.look_at_store();
    }

    /// Logs an entry for each of several ranges, all of them atomically, if nothing was logged for the ranges since
    /// `standing`. `None` if something was, or if not all of them are under exclusive ownership.
    pub(super) fn append_atomic(
        self: &Arc<Self>,
        standing: &Standing,
        payloads: SortedMap<RangeId, Bytes>,
        submission: &Submission<S, R>,
    ) -> Result<Option<Ticket>> {
        let mut table = self.local.table.lock();
        let last = |range: RangeId| {
            let owned = table.get(range as usize)?.as_ref()?;
            Some(owned.ownership.last())
        };
        let is_as_before = standing
            .last
            .iter()
            .all(|&(range, at)| last(range) == Some(at));
        if !is_as_before || payloads.keys().any(|&range| last(range).is_none()) {
            return Ok(None);
        }
        let ranges: Vec<RangeId> = payloads.keys().copied().collect();
        let now = self.now();
        let entries = payloads.into_iter().filter_map(|(range, payload)| {
            let owned = table.get_mut(range as usize)?.as_mut()?;
            let entry = owned.ownership.next(now, Content::Command(payload));
            self.local.slots[range as usize].note_entry(Kind::Write, entry.time_ms);
            Some(LocalEntry {
                range,
                entry,
                continues: true,
            })
        });
        let ticket = match self.store.ranges().append_local(entries, submission) {
            Ok(ticket) => ticket,
            Err(error) => {
                drop(table);
                self.look_at_store();
                return Err(error);
            }
        };
        for range in ranges {
            if let Some(Some(owned)) = table.get_mut(range as usize) {
                owned.ticket = Some(ticket);
            }
        }
        self.counters.appends.add(1);
        Ok(Some(ticket))
    }

    /// Waits until entries are applied.
    pub(super) async fn finish_local(
        self: &Arc<Self>,
        ticket: Ticket,
        submission: &Submission<S, R>,
    ) -> Finished {
        let is_known = match self.finish_or_give_up(ticket).await {
            Ok(Finished::Interrupted) => {
                self.finish_later(ticket);
                self.keeps_reserve()
                    && Box::pin(self.store.ranges().await_outcome(ticket, submission)).await
            }
            Ok(_) => true,
            Err(error) => {
                self.fail(error);
                false
            }
        };
        match is_known {
            true if self.keeps_reserve() && submission.is_void() => Finished::Void,
            true => Finished::Applied,
            false => Finished::Interrupted,
        }
    }

    /// Waits until appended operations are applied, and stores their outcomes.
    pub(super) async fn finish_appended(
        self: &Arc<Self>,
        appended: Appended<S, R>,
        outcomes: &mut [Option<Outcome>],
    ) {
        let finished = self
            .finish_local(appended.ticket, &appended.submission)
            .await;
        let is_applied = finished == Finished::Applied;
        let mut answers = appended.submission.take().requests.answers.into_iter();
        for (place, at) in appended.places {
            outcomes[place] = Some(match answers.next().filter(|_| is_applied) {
                Some(Answer::Reply(reply)) => Outcome::Done { reply, at },
                Some(Answer::Empty) => Outcome::Read {
                    index: at.index,
                    behind_ms: None,
                },
                None if finished == Finished::Void => NOT_WRITTEN,
                Some(Answer::Pinned(_)) | None => Outcome::Unknown,
            });
        }
    }

    async fn finish_or_give_up(&self, ticket: Ticket) -> Result<Finished> {
        // Yields: what other tasks log meanwhile is written and applied in the same batch.
        self.runtime.let_others_go().await;
        let mut finish = pin!(self.store.ranges().finish(ticket));
        let mut interrupt = pin!(self.store.ranges().await_interruption(ticket));
        poll_fn(|context| match finish.as_mut().poll(context) {
            Poll::Ready(done) => Poll::Ready(done.map(|()| Finished::Applied)),
            Poll::Pending => {
                let interrupted = interrupt.as_mut().poll(context);
                interrupted.map(|()| Ok(Finished::Interrupted))
            }
        })
        .await
    }

    /// Applies entries in the background, once no task waits for them any more.
    fn finish_later(self: &Arc<Self>, ticket: Ticket) {
        self.look_at_store();
        let this = Arc::clone(self);
        self.run(async move {
            if let Err(error) = this.store.ranges().finish(ticket).await {
                this.fail(error);
            }
        });
    }

    /// Answers a read of a range that is under exclusive ownership, if memory alone has the answer. False, and nothing
    /// written, if not.
    pub(super) fn execute_now(
        &self,
        command: &Command,
        how: Consistency,
        out: &mut Encoder<'_>,
    ) -> bool {
        let Route::Range(range) = Route::of(command, self.mode, false) else {
            return false;
        };
        let slot = &self.local.slots[range as usize];
        let turn = slot.turn.load(Acquire);
        if turn.is_multiple_of(2) || how.r > 1 || self.stop_reason().is_some() {
            return false;
        }
        let now_ms = || self.runtime.wall_ms().max(slot.time_ms.load(Relaxed));
        // If it was reclaimed meanwhile, the range may have moved to other nodes and been destroyed here.
        let is_valid = || slot.turn.load(Acquire) == turn;
        let (hits, misses) = match command.unwrapped() {
            (database, Command::Get(key)) => {
                let (home, mut value) = (
                    Home {
                        range: range as u16,
                        database,
                    },
                    Vec::new(),
                );
                let Some(found) = self
                    .store
                    .get_now(home, key, now_ms, &mut value)
                    .filter(|_| is_valid())
                else {
                    return false;
                };
                if found {
                    out.bulk(&value)
                } else {
                    out.null()
                }
                (u64::from(found), u64::from(!found))
            }
            _ if command.is_write() => return false,
            _ => {
                let Some((reply, reads)) = self
                    .store
                    .read_now(command, now_ms())
                    .filter(|_| is_valid())
                else {
                    return false;
                };
                out.reply(&reply);
                (reads.hits, reads.misses)
            }
        };
        slot.reads.fetch_add(1, Relaxed);
        self.counters.note_reads(hits, misses);
        true
    }
}
