//! Tracks replicas whose state a fault has corrupted: where the corruption has spread, and whether the scrubber has
//! detected it.

use bytes::Bytes;

use trilith_cluster::ring::trace::Event;
use trilith_cluster::ring::{Index, LogId, NodeId, RangeId};
use trilith_store::sorted::SortedMap;

#[derive(Clone)]
struct Corruption {
    /// The index of the first entry at which the state is corrupt.
    from: Index,
    /// The key that differs from the other replicas.
    key: Bytes,
}

/// Injected state corruption, by replica. It distinguishes expected scrub mismatches from real violations.
#[derive(Default)]
pub(super) struct CorruptionTracker {
    /// Replicas that were ever corrupt; the value is `None` once the corruption was detected or removed.
    replicas: SortedMap<(NodeId, RangeId), Option<Corruption>>,
    /// Senders of snapshots, by receiver, range and the last entry in the snapshot.
    senders: SortedMap<(NodeId, RangeId, LogId), NodeId>,
}

impl CorruptionTracker {
    /// Records that a replica is corrupt from index `from` on: it has a key that the others lack.
    pub(super) fn on_corrupt(&mut self, node: NodeId, range: RangeId, from: Index, key: Bytes) {
        let corruption = Corruption { from, key };
        self.replicas.insert((node, range), Some(corruption));
    }

    pub(super) fn is_undetected(&self, node: NodeId, range: RangeId) -> bool {
        matches!(self.replicas.get(&(node, range)), Some(Some(_)))
    }

    pub(super) fn undetected(&self) -> impl Iterator<Item = (NodeId, RangeId)> {
        let replicas = self.replicas.iter();
        replicas.filter_map(|(&replica, corruption)| corruption.is_some().then_some(replica))
    }

    /// Whether any replica of the range was ever corrupted.
    pub(super) fn was_corrupted(&self, range: RangeId) -> bool {
        self.replicas.keys().any(|&(_, other)| other == range)
    }

    /// Clears the corruption of a node whose disk is lost.
    pub(super) fn on_disk_lost(&mut self, node: NodeId) {
        for ((holder, _), corruption) in &mut self.replicas {
            corruption.take_if(|_| *holder == node);
        }
    }

    /// Clears the corruption of a replica that was destroyed.
    pub(super) fn on_replica_destroyed(&mut self, node: NodeId, range: RangeId) {
        if let Some(corruption) = self.replicas.get_mut(&(node, range)) {
            *corruption = None;
        }
    }

    /// Records that a node has rebuilt its replicas from its files and WAL. The WAL is intact, but the corruption may have
    /// been flushed to the files, in which case the replica still has the key.
    pub(super) fn on_replay(&mut self, node: NodeId, has_key: impl Fn(Bytes) -> bool) {
        for ((holder, _), corruption) in &mut self.replicas {
            corruption.take_if(|corruption| *holder == node && !has_key(corruption.key.clone()));
        }
    }

    /// Records an event. Returns false if the event reports a mismatch in a range that was never corrupted.
    pub(super) fn on_event(&mut self, node: NodeId, range: RangeId, event: &Event) -> bool {
        match *event {
            Event::SnapshotStarted { to, at } => {
                self.senders.insert((to, range, at), node);
            }
            Event::SnapshotInstalled { at } => self.on_snapshot_installed(node, range, at),
            Event::Destroyed => self.on_replica_destroyed(node, range),
            // `Undecided` is a tie: if half of the replicas are corrupt, the scrubber can only report that they differ.
            Event::Mismatch { .. } | Event::ScrubInconclusive { .. } => {
                return self.on_mismatch(range);
            }
            _ => {}
        }
        true
    }

    /// Records that a replica was replaced by a snapshot, which carries any corruption of its sender.
    fn on_snapshot_installed(&mut self, node: NodeId, range: RangeId, upto: LogId) {
        let sender = self.senders.remove(&(node, range, upto));
        let sent = sender.and_then(|sender| self.replicas.get(&(sender, range))?.clone());
        let corruption = sent.filter(|corruption| corruption.from <= upto.index);
        if corruption.is_some() || self.replicas.contains_key(&(node, range)) {
            self.replicas.insert((node, range), corruption);
        }
    }

    /// Marks all corruption in a range as detected, whichever replica was reported: the leader, or even the majority, may
    /// be the corrupt side. Returns whether the range was ever corrupted.
    fn on_mismatch(&mut self, range: RangeId) -> bool {
        let mut is_expected = false;
        for ((_, corrupt_range), corruption) in &mut self.replicas {
            if *corrupt_range == range {
                (*corruption, is_expected) = (None, true);
            }
        }
        is_expected
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const N1: NodeId = NodeId(1);
    const N2: NodeId = NodeId(2);

    /// Returns a tracker in which the first node's replica of range 8 is corrupt from index 100 on.
    fn corrupted() -> CorruptionTracker {
        let mut tracker = CorruptionTracker::default();
        tracker.on_corrupt(N1, 8, 100, "unused".into());
        tracker
    }

    fn at(index: Index) -> LogId {
        LogId { term: 1, index }
    }

    /// A corrupt leader may send its state to every new replica, until no intact one is left.
    #[test]
    fn corruption_spreads_by_snapshot() {
        let mut tracker = corrupted();
        let at = at(120);
        tracker.on_event(N1, 8, &Event::SnapshotStarted { to: N2, at });
        assert!(!tracker.is_undetected(N2, 8));
        tracker.on_event(N2, 8, &Event::SnapshotInstalled { at });
        assert!(tracker.is_undetected(N1, 8) && tracker.is_undetected(N2, 8));
        // After a restart, replay has corrected the first replica, while the second has the corruption in its files.
        tracker.on_replay(N1, |_| false);
        tracker.on_replay(N2, |_| true);
        assert!(!tracker.is_undetected(N1, 8) && tracker.is_undetected(N2, 8));
    }

    #[test]
    fn a_snapshot_that_predates_the_corruption_repairs_a_replica() {
        let mut tracker = corrupted();
        tracker.on_corrupt(N2, 8, 100, "unused".into());
        tracker.on_event(N1, 8, &Event::SnapshotStarted { to: N2, at: at(99) });
        tracker.on_event(N2, 8, &Event::SnapshotInstalled { at: at(99) });
        assert!(!tracker.is_undetected(N2, 8));
    }

    #[test]
    fn a_tied_scrub_counts_as_detection() {
        let mut tracker = corrupted();
        assert!(tracker.on_event(N2, 8, &Event::ScrubInconclusive { at: 120 }));
        assert_eq!(tracker.undetected().count(), 0);
    }

    #[test]
    fn a_mismatch_is_expected_only_in_a_corrupted_range() {
        let mut tracker = corrupted();
        let mismatch = Event::Mismatch { node: N2, at: 120 };
        assert!(!tracker.on_event(N2, 16, &mismatch));
        assert!(tracker.on_event(N2, 8, &mismatch));
        assert_eq!(tracker.undetected().count(), 0);
    }
}
