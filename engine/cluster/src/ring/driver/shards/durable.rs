//! Appends that are not durable yet. Those that have to be synced are batched separately, so that entries, which
//! usually need not be, do not wait for the disk.
//!
//! A range's appends become durable in their order: one behind an append that is being synced waits for that sync, and
//! is not synced itself. Otherwise a range that appends more often than the disk syncs would have all of its entries
//! synced.

use super::job::SyncBatch;
use crate::ring::ids::{LogId, RangeId};
use crate::ring::store::Ticket;
use trilith_store::sorted::SortedMap;

/// A replica: its range and its incarnation.
type Copy = (RangeId, LogId);

/// The appends of a shard that are not durable yet.
#[derive(Default)]
pub(super) struct PendingAppends {
    written: SyncQueue,
    synced: SyncQueue,
    /// The last synced append of each replica that has one in progress.
    on_synced: SortedMap<Copy, u64>,
    /// The last append behind each of those.
    behind: SortedMap<Copy, (u64, Ticket)>,
}

/// The batch that is being made durable, and the one that gathers meanwhile.
#[derive(Default)]
struct SyncQueue {
    gathering: Option<SyncBatch>,
    is_busy: bool,
}

impl SyncQueue {
    fn add(&mut self, copy: Copy, append: u64, ticket: Ticket, synced: bool) {
        let batch = self.gathering.get_or_insert_with(|| SyncBatch {
            ticket,
            synced,
            appends: SortedMap::new(),
        });
        batch.ticket = batch.ticket.max(ticket);
        let earlier = batch.appends.insert(copy, append);
        debug_assert!(earlier < Some(append), "appends out of order");
    }

    fn begin(&mut self) -> Option<SyncBatch> {
        if self.is_busy {
            return None;
        }
        let batch = self.gathering.take()?;
        self.is_busy = true;
        Some(batch)
    }

    fn is_idle(&self) -> bool {
        !self.is_busy && self.gathering.is_none()
    }
}

impl PendingAppends {
    /// Adds what a replica has appended.
    pub(super) fn add(&mut self, copy: Copy, append: u64, ticket: Ticket, synced: bool) {
        if synced {
            self.on_synced.insert(copy, append);
            // The sync covers everything before it in the log.
            self.behind.remove(&copy);
            self.synced.add(copy, append, ticket, true);
        } else if self.on_synced.contains_key(&copy) {
            self.behind.insert(copy, (append, ticket));
        } else {
            self.written.add(copy, append, ticket, false);
        }
    }

    /// The batches to make durable now.
    pub(super) fn begin(&mut self) -> impl Iterator<Item = SyncBatch> + use<> {
        let batches = [self.written.begin(), self.synced.begin()];
        batches.into_iter().flatten()
    }

    /// Takes note that a batch is finished.
    pub(super) fn ended(&mut self, batch: &SyncBatch) {
        if !batch.synced {
            self.written.is_busy = false;
            return;
        }
        self.synced.is_busy = false;
        for (copy, upto) in &batch.appends {
            let is_last = self.on_synced.get(copy).is_some_and(|last| last <= upto);
            if !is_last {
                continue;
            }
            self.on_synced.remove(copy);
            if let Some((append, ticket)) = self.behind.remove(copy) {
                self.written.add(*copy, append, ticket, false);
            }
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        // `behind` only has replicas with a synced append in progress.
        self.written.is_idle() && self.synced.is_idle()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(range: RangeId) -> Copy {
        (range, LogId::default())
    }

    fn begun(durable: &mut PendingAppends) -> Vec<(bool, Vec<(RangeId, u64)>)> {
        let appends = |batch: &SyncBatch| {
            let appends = batch.appends.iter();
            appends
                .map(|(&(range, _), &append)| (range, append))
                .collect()
        };
        let batches = durable.begin();
        batches
            .map(|batch| (batch.synced, appends(&batch)))
            .collect()
    }

    fn batch(synced: bool, appends: &[(RangeId, u64)]) -> SyncBatch {
        SyncBatch {
            ticket: Ticket::default(),
            synced,
            appends: appends
                .iter()
                .map(|&(range, append)| (copy(range), append))
                .collect(),
        }
    }

    #[test]
    fn entries_do_not_wait_for_the_sync_of_another_range() {
        let mut durable = PendingAppends::default();
        durable.add(copy(1), 1, Ticket::default(), true);
        assert_eq!(begun(&mut durable), [(true, vec![(1, 1)])]);
        durable.add(copy(2), 1, Ticket::default(), false);
        assert_eq!(begun(&mut durable), [(false, vec![(2, 1)])]);
        durable.add(copy(2), 2, Ticket::default(), false);
        assert_eq!(begun(&mut durable), []);
        durable.ended(&batch(false, &[(2, 1)]));
        assert_eq!(begun(&mut durable), [(false, vec![(2, 2)])]);
        assert!(!durable.is_idle());
    }

    #[test]
    fn what_a_range_appends_settles_behind_what_it_has_synced() {
        let mut durable = PendingAppends::default();
        durable.add(copy(1), 1, Ticket::default(), true);
        assert_eq!(begun(&mut durable), [(true, vec![(1, 1)])]);
        durable.add(copy(1), 2, Ticket::default(), false);
        assert_eq!(begun(&mut durable), []);
        assert!(!durable.is_idle());
        durable.ended(&batch(true, &[(1, 1)]));
        assert_eq!(begun(&mut durable), [(false, vec![(1, 2)])]);
        durable.ended(&batch(false, &[(1, 2)]));
        assert!(durable.is_idle());
    }

    #[test]
    fn a_range_that_never_rests_is_not_synced_for_ever() {
        let mut durable = PendingAppends::default();
        durable.add(copy(1), 1, Ticket::default(), true);
        assert_eq!(begun(&mut durable), [(true, vec![(1, 1)])]);
        durable.add(copy(1), 2, Ticket::default(), false);
        durable.ended(&batch(true, &[(1, 1)]));
        // Before the next batch is durable.
        durable.add(copy(1), 3, Ticket::default(), false);
        assert_eq!(begun(&mut durable), [(false, vec![(1, 3)])]);
    }

    #[test]
    fn what_is_synced_next_takes_what_is_before_it_along() {
        let mut durable = PendingAppends::default();
        durable.add(copy(1), 1, Ticket::default(), true);
        assert_eq!(begun(&mut durable), [(true, vec![(1, 1)])]);
        durable.add(copy(1), 2, Ticket::default(), false);
        durable.add(copy(1), 3, Ticket::default(), true);
        durable.add(copy(1), 4, Ticket::default(), false);
        durable.ended(&batch(true, &[(1, 1)]));
        assert_eq!(begun(&mut durable), [(true, vec![(1, 3)])]);
        durable.ended(&batch(true, &[(1, 3)]));
        assert_eq!(begun(&mut durable), [(false, vec![(1, 4)])]);
        durable.ended(&batch(false, &[(1, 4)]));
        assert!(durable.is_idle());
    }
}
