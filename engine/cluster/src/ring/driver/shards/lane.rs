//! The queue of one range's effects, which run in their order, with as much concurrency as that allows.
//!
//! Entries are applied one batch after the other. Records are logged at once, ahead of entries that are yet to be
//! applied; they wait only for effects that replace the range's log or state, and for what has to be on the disk before
//! them.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::ring::effect::Effect;
use crate::ring::ids::{Index, LogId};
use crate::ring::membership::Member;
use crate::ring::store::{PlacedRider, RangeSnapshot};
use trilith_store::sorted::{SortedMap, sort_cold_by_key};
use trilith_store::{Runtime, Storage};

/// An item of the queue.
pub enum Order {
    /// Begin a replica.
    Begin(Member),
    /// Carry out an effect of the replica.
    Effect(Effect),
}

impl Order {
    /// Whether nothing may be logged before it is done.
    fn is_barrier(&self) -> bool {
        matches!(
            self,
            Self::Begin(..)
                | Self::Effect(
                    Effect::SnapshotInstall { .. } | Effect::WriteLost { .. } | Effect::Destroy
                )
        )
    }

    fn is_append(&self) -> bool {
        matches!(self, Self::Effect(Effect::Append { .. }))
    }
}

/// The effects of one range that are queued or in progress.
pub struct Lane<S: Storage, R: Runtime> {
    pub incarnation: LogId,
    queue: VecDeque<Order>,
    /// An order is in progress that the next one waits for.
    is_busy: bool,
    /// That order is a barrier.
    is_barred: bool,
    /// Barriers in the queue and in progress.
    barriers: usize,
    pub snapshots: SortedMap<u64, Arc<RangeSnapshot<S, R>>>,
    /// Reads whose entries are yet to be applied.
    pub riders: Vec<PlacedRider<S, R>>,
    /// Clients' writes that were taken here.
    pub writes: u64,
    /// Clients' reads that were taken here.
    pub reads: u64,
}

impl<S: Storage, R: Runtime> Lane<S, R> {
    pub fn new(incarnation: LogId) -> Self {
        Self {
            incarnation,
            queue: VecDeque::new(),
            is_busy: false,
            is_barred: false,
            barriers: 0,
            snapshots: SortedMap::new(),
            riders: Vec::new(),
            writes: 0,
            reads: 0,
        }
    }

    /// Whether records may be logged now. They must not overtake those that have waited for a barrier which just ended.
    pub fn may_append(&self) -> bool {
        self.barriers == 0 && !self.queue.iter().any(Order::is_append)
    }

    pub fn push(&mut self, order: Order) {
        self.barriers += usize::from(order.is_barrier());
        match (self.queue.back_mut(), order) {
            (
                Some(Order::Effect(Effect::Apply(waiting))),
                Order::Effect(Effect::Apply(entries)),
            ) => waiting.extend(entries),
            (_, order) => self.queue.push_back(order),
        }
    }

    /// The next order, if it can begin.
    pub fn next(&mut self) -> Option<Order> {
        if self.barriers == 0
            && let Some(place) = self.queue.iter().position(Order::is_append)
        {
            return self.queue.remove(place);
        }
        if self.queue.front()?.is_append() {
            return (!self.is_barred).then(|| self.queue.pop_front())?;
        }
        if self.is_busy {
            return None;
        }
        let order = self.queue.pop_front()?;
        self.is_busy = true;
        self.is_barred = order.is_barrier();
        Some(order)
    }

    /// Takes the riders of the entries up to an index, in the order of these.
    pub fn take_riders(&mut self, upto: Index) -> Vec<PlacedRider<S, R>> {
        let is_due = |(after, _): &mut PlacedRider<S, R>| after.index <= upto;
        let mut due: Vec<_> = self.riders.extract_if(.., is_due).collect();
        // Those of entries that were replaced may be among them.
        sort_cold_by_key(&mut due, |(after, _)| after.index);
        due
    }

    /// Whether nothing is in progress or queued.
    pub fn is_clear(&self) -> bool {
        !self.is_busy && self.queue.is_empty()
    }

    /// The order in progress is done.
    pub fn done(&mut self) {
        self.barriers -= usize::from(self.is_barred);
        self.is_busy = false;
        self.is_barred = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use trilith_store::MemoryStorage;
    use trilith_store::sim::TestRuntime;

    fn lane() -> Lane<MemoryStorage, TestRuntime> {
        Lane::new(LogId::default())
    }

    fn append() -> Order {
        Order::Effect(Effect::Append {
            append: 1,
            records: Vec::new(),
            synced: false,
        })
    }

    #[test]
    fn what_is_to_be_applied_gathers_while_something_is_applied() {
        let mut lane = lane();
        for _ in 0..3 {
            lane.push(Order::Effect(Effect::Apply(Vec::new())));
            assert!(lane.may_append());
        }
        assert!(lane.next().is_some(), "one, of all three");
        lane.push(Order::Effect(Effect::Apply(Vec::new())));
        assert!(lane.next().is_none());
        lane.done();
        assert!(lane.next().is_some());
    }

    #[test]
    fn nothing_is_logged_before_a_state_is_replaced() {
        let mut lane = lane();
        lane.push(Order::Effect(Effect::Apply(Vec::new())));
        lane.push(Order::Effect(Effect::Destroy));
        assert!(!lane.may_append());
        lane.push(append());
        assert!(lane.next().is_some(), "applies");
        assert!(lane.next().is_none());
        lane.done();
        assert!(lane.next().is_some(), "destroys");
        assert!(lane.next().is_none() && !lane.may_append());
        lane.done();
        assert!(lane.next().is_some_and(|order| order.is_append()));
        assert!(lane.may_append());
    }

    #[test]
    fn records_that_waited_for_a_barrier_are_logged_first() {
        let mut lane = lane();
        lane.push(Order::Effect(Effect::Destroy));
        assert!(lane.next().is_some());
        for _ in 0..2 {
            lane.push(Order::Effect(Effect::Apply(Vec::new())));
            lane.push(append());
        }
        lane.done();
        for _ in 0..2 {
            assert!(!lane.may_append());
            assert!(lane.next().is_some_and(|order| order.is_append()));
        }
        assert!(lane.may_append());
    }
}
