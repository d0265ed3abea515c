//! The per-range queue of effects, which run in order, with as much concurrency as that order allows.
//!
//! Entries are applied one batch at a time. Records are appended immediately, ahead of entries that are waiting to be
//! applied. Appends wait only for barriers: effects that replace the range's log or state, and data that must reach the
//! disk first.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::ring::effect::Effect;
use crate::ring::ids::{Index, LogId};
use crate::ring::membership::Member;
use crate::ring::store::{PositionedRead, RangeSnapshot};
use trilith_store::sorted::{SortedMap, sort_cold_by_key};
use trilith_store::{Runtime, Storage};

pub enum QueueItem {
    CreateReplica(Member),
    Effect(Effect),
}

impl QueueItem {
    /// Whether appends must wait until this item is done.
    fn is_barrier(&self) -> bool {
        matches!(
            self,
            Self::CreateReplica(..)
                | Self::Effect(
                    Effect::SnapshotInstall { .. }
                        | Effect::SaveLostWrites { .. }
                        | Effect::Destroy
                )
        )
    }

    fn is_append(&self) -> bool {
        matches!(self, Self::Effect(Effect::Append { .. }))
    }
}

/// The effects of one range that are queued or in progress.
pub struct EffectQueue<S: Storage, R: Runtime> {
    pub incarnation: LogId,
    items: VecDeque<QueueItem>,
    /// Whether an item is in progress that the next one must wait for.
    is_busy: bool,
    /// Whether the item in progress is a barrier.
    is_in_barrier: bool,
    /// The number of barriers that are queued or in progress.
    barrier_count: usize,
    pub snapshots: SortedMap<u64, Arc<RangeSnapshot<S, R>>>,
    /// Pipelined reads that each run when an adjacent write's entry is applied (piggybacked reads).
    pub piggybacked_reads: Vec<PositionedRead<S, R>>,
    /// The number of client writes that this node has accepted for the range.
    pub writes: u64,
    /// The number of client reads that this node has accepted for the range.
    pub reads: u64,
}

impl<S: Storage, R: Runtime> EffectQueue<S, R> {
    pub fn new(incarnation: LogId) -> Self {
        Self {
            incarnation,
            items: VecDeque::new(),
            is_busy: false,
            is_in_barrier: false,
            barrier_count: 0,
            snapshots: SortedMap::new(),
            piggybacked_reads: Vec::new(),
            writes: 0,
            reads: 0,
        }
    }

    /// Whether records may be appended now. A new append must not overtake appends that are still queued after a
    /// barrier has finished.
    pub fn may_append(&self) -> bool {
        self.barrier_count == 0 && !self.items.iter().any(QueueItem::is_append)
    }

    pub fn push(&mut self, item: QueueItem) {
        self.barrier_count += usize::from(item.is_barrier());
        match (self.items.back_mut(), item) {
            (
                Some(QueueItem::Effect(Effect::Apply(waiting))),
                QueueItem::Effect(Effect::Apply(entries)),
            ) => waiting.extend(entries),
            (_, item) => self.items.push_back(item),
        }
    }

    /// Takes the next item, if it can start.
    pub fn next(&mut self) -> Option<QueueItem> {
        if self.barrier_count == 0
            && let Some(index) = self.items.iter().position(QueueItem::is_append)
        {
            return self.items.remove(index);
        }
        if self.items.front()?.is_append() {
            return (!self.is_in_barrier).then(|| self.items.pop_front())?;
        }
        if self.is_busy {
            return None;
        }
        let item = self.items.pop_front()?;
        self.is_busy = true;
        self.is_in_barrier = item.is_barrier();
        Some(item)
    }

    /// Takes the reads that wait for the entries up to `upto` to be applied, in log order.
    pub fn take_piggybacked_reads(&mut self, upto: Index) -> Vec<PositionedRead<S, R>> {
        let is_due = |(position, _): &mut PositionedRead<S, R>| position.index <= upto;
        let mut due: Vec<_> = self.piggybacked_reads.extract_if(.., is_due).collect();
        // Sort, because reads of entries that have since been overwritten may be among the due reads.
        sort_cold_by_key(&mut due, |&(position, _)| position);
        due
    }

    pub fn is_idle(&self) -> bool {
        !self.is_busy && self.items.is_empty()
    }

    pub fn finish_item(&mut self) {
        self.barrier_count -= usize::from(self.is_in_barrier);
        self.is_busy = false;
        self.is_in_barrier = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::entry::{Content, Entry};
    use trilith_store::MemoryStorage;
    use trilith_store::sim::TestRuntime;

    fn empty_queue() -> EffectQueue<MemoryStorage, TestRuntime> {
        EffectQueue::new(LogId::default())
    }

    fn append() -> QueueItem {
        QueueItem::Effect(Effect::Append {
            append: 1,
            records: Vec::new(),
            synced: false,
        })
    }

    #[test]
    fn queued_applies_are_coalesced() {
        let mut queue = empty_queue();
        let entry = |index| Entry {
            term: 1,
            index,
            time_ms: 0,
            seed: 0,
            content: Content::NoOp,
        };
        for index in 1..=3 {
            queue.push(QueueItem::Effect(Effect::Apply(vec![entry(index).into()])));
            assert!(queue.may_append());
        }
        let Some(QueueItem::Effect(Effect::Apply(entries))) = queue.next() else {
            panic!("expected an apply");
        };
        assert!(entries.iter().map(|entry| entry.index).eq(1..=3));
        queue.push(QueueItem::Effect(Effect::Apply(Vec::new())));
        assert!(queue.next().is_none());
        queue.finish_item();
        assert!(queue.next().is_some());
    }

    #[test]
    fn appends_wait_for_a_barrier() {
        let mut queue = empty_queue();
        queue.push(QueueItem::Effect(Effect::Apply(Vec::new())));
        queue.push(QueueItem::Effect(Effect::Destroy));
        assert!(!queue.may_append());
        queue.push(append());
        assert!(queue.next().is_some(), "the apply starts");
        assert!(queue.next().is_none());
        queue.finish_item();
        assert!(queue.next().is_some(), "the destruction starts");
        assert!(queue.next().is_none() && !queue.may_append());
        queue.finish_item();
        assert!(queue.next().is_some_and(|item| item.is_append()));
        assert!(queue.may_append());
    }

    #[test]
    fn appends_queued_behind_a_barrier_are_not_overtaken() {
        let mut queue = empty_queue();
        queue.push(QueueItem::Effect(Effect::Destroy));
        assert!(queue.next().is_some());
        for _ in 0..2 {
            queue.push(QueueItem::Effect(Effect::Apply(Vec::new())));
            queue.push(append());
        }
        queue.finish_item();
        for _ in 0..2 {
            assert!(!queue.may_append());
            assert!(queue.next().is_some_and(|item| item.is_append()));
        }
        assert!(queue.may_append());
    }
}
