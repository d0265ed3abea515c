//! The local path: writes to and reads of ranges under exclusive ownership, which their replicas grant
//! (`Replica::grant`).
//!
//! Writes are logged as they come. The tasks that wait for them make them durable and apply them, as in a store without
//! a cluster. A read needs no lock: it is valid if the range was under exclusive ownership throughout. Ticks grant
//! ownership, and it is reclaimed when a replica has input to process.

mod append;
mod clock;
mod full;
mod pipeline;
mod read;

use std::sync::Arc;
use std::sync::atomic::{
    AtomicBool, AtomicU64,
    Ordering::{AcqRel, Acquire, Relaxed},
};

use parking_lot::Mutex;

use super::clients::Kind;
use super::inner::Inner;
use super::shard::Shard;
use crate::ring::effect::Now;
use crate::ring::ids::{LogId, RangeId};
use crate::ring::replica::Ownership;
use crate::ring::store::Ticket;
use trilith_redis::slot::RANGE_COUNT;
use trilith_store::{Runtime, Storage};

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
}
