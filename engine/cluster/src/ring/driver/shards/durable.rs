//! Tracks appends that are not durable yet. Appends that need an fsync are batched separately, so that entries, which
//! usually do not need one, do not wait for the disk.
//!
//! A range's appends become durable in order: an append that follows one that is being synced waits for that sync, but
//! is not synced itself. If it were, every entry would be synced in a range that appends faster than the disk syncs.

use super::job::SyncBatch;
use crate::ring::ids::{LogId, RangeId};
use crate::ring::store::WalAppendEnd;
use trilith_store::sorted::SortedMap;

/// A replica's range and incarnation.
type ReplicaId = (RangeId, LogId);

/// The appends of a shard that are not durable yet.
#[derive(Default)]
pub(super) struct PendingAppends {
    unsynced: SyncQueue,
    synced: SyncQueue,
    /// The last synced append of each replica that has a sync in progress.
    syncing: SortedMap<ReplicaId, u64>,
    /// The last unsynced append of each replica that is waiting for such a sync.
    blocked: SortedMap<ReplicaId, (u64, WalAppendEnd)>,
}

/// One batch that is being made durable, and the next batch, which accumulates meanwhile.
#[derive(Default)]
struct SyncQueue {
    next_batch: Option<SyncBatch>,
    is_busy: bool,
}

impl SyncQueue {
    fn add(&mut self, replica: ReplicaId, append: u64, append_end: WalAppendEnd, synced: bool) {
        let batch = self.next_batch.get_or_insert_with(|| SyncBatch {
            append_end,
            synced,
            appends: SortedMap::new(),
        });
        batch.append_end = batch.append_end.max(append_end);
        let earlier = batch.appends.insert(replica, append);
        debug_assert!(earlier < Some(append), "appends out of order");
    }

    fn start_batch(&mut self) -> Option<SyncBatch> {
        if self.is_busy {
            return None;
        }
        let batch = self.next_batch.take()?;
        self.is_busy = true;
        Some(batch)
    }

    fn is_idle(&self) -> bool {
        !self.is_busy && self.next_batch.is_none()
    }
}

impl PendingAppends {
    pub(super) fn add(
        &mut self,
        replica: ReplicaId,
        append: u64,
        append_end: WalAppendEnd,
        synced: bool,
    ) {
        if synced {
            self.syncing.insert(replica, append);
            // The sync covers everything before it in the log.
            self.blocked.remove(&replica);
            self.synced.add(replica, append, append_end, true);
        } else if self.syncing.contains_key(&replica) {
            self.blocked.insert(replica, (append, append_end));
        } else {
            self.unsynced.add(replica, append, append_end, false);
        }
    }

    /// Takes the batches that can be made durable now.
    pub(super) fn start_batches(&mut self) -> impl Iterator<Item = SyncBatch> + use<> {
        let batches = [self.unsynced.start_batch(), self.synced.start_batch()];
        batches.into_iter().flatten()
    }

    pub(super) fn finish_batch(&mut self, batch: &SyncBatch) {
        if !batch.synced {
            self.unsynced.is_busy = false;
            return;
        }
        self.synced.is_busy = false;
        for (replica, upto) in &batch.appends {
            let is_last = self.syncing.get(replica).is_some_and(|last| last <= upto);
            if !is_last {
                continue;
            }
            self.syncing.remove(replica);
            if let Some((append, append_end)) = self.blocked.remove(replica) {
                self.unsynced.add(*replica, append, append_end, false);
            }
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        // `blocked` only has replicas with a synced append in progress.
        self.unsynced.is_idle() && self.synced.is_idle()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(range: RangeId) -> ReplicaId {
        (range, LogId::default())
    }

    fn started_batches(pending: &mut PendingAppends) -> Vec<(bool, Vec<(RangeId, u64)>)> {
        let summary = |batch: SyncBatch| {
            let appends = batch.appends.into_iter();
            let appends = appends.map(|((range, _), append)| (range, append));
            (batch.synced, appends.collect())
        };
        pending.start_batches().map(summary).collect()
    }

    fn batch(synced: bool, range: RangeId, append: u64) -> SyncBatch {
        SyncBatch {
            append_end: WalAppendEnd::default(),
            synced,
            appends: [(replica(range), append)].into(),
        }
    }

    /// Returns the state in which the first append of range 1 is being synced.
    fn with_sync_in_progress() -> PendingAppends {
        let mut pending = PendingAppends::default();
        pending.add(replica(1), 1, WalAppendEnd::default(), true);
        assert_eq!(started_batches(&mut pending), [(true, vec![(1, 1)])]);
        pending
    }

    #[test]
    fn entries_do_not_wait_for_the_sync_of_another_range() {
        let mut pending = with_sync_in_progress();
        pending.add(replica(2), 1, WalAppendEnd::default(), false);
        assert_eq!(started_batches(&mut pending), [(false, vec![(2, 1)])]);
        pending.add(replica(2), 2, WalAppendEnd::default(), false);
        assert_eq!(started_batches(&mut pending), []);
        pending.finish_batch(&batch(false, 2, 1));
        assert_eq!(started_batches(&mut pending), [(false, vec![(2, 2)])]);
        assert!(!pending.is_idle());
    }

    #[test]
    fn an_unsynced_append_waits_for_the_sync_of_its_range() {
        let mut pending = with_sync_in_progress();
        pending.add(replica(1), 2, WalAppendEnd::default(), false);
        assert_eq!(started_batches(&mut pending), []);
        assert!(!pending.is_idle());
        pending.finish_batch(&batch(true, 1, 1));
        assert_eq!(started_batches(&mut pending), [(false, vec![(1, 2)])]);
        pending.finish_batch(&batch(false, 1, 2));
        assert!(pending.is_idle());
    }

    #[test]
    fn unsynced_appends_of_a_busy_range_do_not_prolong_its_sync() {
        let mut pending = with_sync_in_progress();
        pending.add(replica(1), 2, WalAppendEnd::default(), false);
        pending.finish_batch(&batch(true, 1, 1));
        // Append again before the next batch is durable.
        pending.add(replica(1), 3, WalAppendEnd::default(), false);
        assert_eq!(started_batches(&mut pending), [(false, vec![(1, 3)])]);
    }

    #[test]
    fn a_sync_covers_earlier_unsynced_appends() {
        let mut pending = with_sync_in_progress();
        pending.add(replica(1), 2, WalAppendEnd::default(), false);
        pending.add(replica(1), 3, WalAppendEnd::default(), true);
        pending.add(replica(1), 4, WalAppendEnd::default(), false);
        pending.finish_batch(&batch(true, 1, 1));
        assert_eq!(started_batches(&mut pending), [(true, vec![(1, 3)])]);
        pending.finish_batch(&batch(true, 1, 3));
        assert_eq!(started_batches(&mut pending), [(false, vec![(1, 4)])]);
        pending.finish_batch(&batch(false, 1, 4));
        assert!(pending.is_idle());
    }
}
