//! Replicas whose state was changed by a fault: where the wrong state has spread to, and whether the scrubber has found
//! it.

use bytes::Bytes;

use trilith_cluster::ring::trace::Event;
use trilith_cluster::ring::{Index, LogId, NodeId, RangeId};
use trilith_store::sorted::SortedMap;

/// How a replica's state is wrong.
#[derive(Clone)]
struct Wrong {
    /// The first entry from which on it is wrong.
    from: Index,
    /// The key that differs from the other replicas.
    key: Bytes,
}

/// See the module.
#[derive(Default)]
pub(super) struct Rot {
    /// Replicas whose state was wrong at some time; `None` once that was found or undone.
    copies: SortedMap<(NodeId, RangeId), Option<Wrong>>,
    /// Senders of snapshots, by receiver, range and the last entry in the snapshot.
    senders: SortedMap<(NodeId, RangeId, LogId), NodeId>,
}

impl Rot {
    /// Records that a replica's state is wrong from an entry on: it has a key that the others do not.
    pub(super) fn begin(&mut self, node: NodeId, range: RangeId, from: Index, key: Bytes) {
        let wrong = Wrong { from, key };
        self.copies.insert((node, range), Some(wrong));
    }

    /// Whether a replica is wrong and that has not been found.
    pub(super) fn is_unnoticed(&self, node: NodeId, range: RangeId) -> bool {
        matches!(self.copies.get(&(node, range)), Some(Some(_)))
    }

    /// The replicas that are wrong without that having been found.
    pub(super) fn unnoticed(&self) -> impl Iterator<Item = (NodeId, RangeId)> {
        let wrong = self.copies.iter().filter(|(_, wrong)| wrong.is_some());
        wrong.map(|(&copy, _)| copy)
    }

    /// Whether a replica of a range was ever changed.
    pub(super) fn has_touched(&self, range: RangeId) -> bool {
        self.copies.keys().any(|&(_, rotten)| rotten == range)
    }

    /// A disk is gone, and its wrong state with it.
    pub(super) fn is_gone(&mut self, node: NodeId) {
        for ((rotten, _), wrong) in &mut self.copies {
            wrong.take_if(|_| *rotten == node);
        }
    }

    /// A replica is gone.
    pub(super) fn undo(&mut self, node: NodeId, range: RangeId) {
        if let Some(wrong) = self.copies.get_mut(&(node, range)) {
            *wrong = None;
        }
    }

    /// A node has rebuilt its replicas from its files and its log. The log is right, but the files may have the wrong
    /// state: then a replica still has that key.
    pub(super) fn is_replayed(&mut self, node: NodeId, holds: impl Fn(Bytes) -> bool) {
        for ((rotten, _), wrong) in &mut self.copies {
            wrong.take_if(|wrong| *rotten == node && !holds(wrong.key.clone()));
        }
    }

    /// Records an event. False if it reports a difference in a range of which no replica was changed.
    pub(super) fn saw(&mut self, node: NodeId, range: RangeId, event: &Event) -> bool {
        match *event {
            Event::SnapshotStarted { to, at } => {
                self.senders.insert((to, range, at), node);
            }
            Event::SnapshotInstalled { at } => self.is_renewed(node, range, at),
            Event::Destroyed => self.undo(node, range),
            // Where half of the replicas are wrong, the scrubber can only report that they differ.
            Event::Mismatch { .. } | Event::Undecided { .. } => return self.is_noticed(range),
            _ => {}
        }
        true
    }

    /// A replica was replaced by a snapshot of another one, which may be wrong as well.
    fn is_renewed(&mut self, node: NodeId, range: RangeId, upto: LogId) {
        let sender = self.senders.remove(&(node, range, upto));
        let sent = sender.and_then(|sender| self.copies.get(&(sender, range))?.clone());
        let wrong = sent.filter(|wrong| wrong.from <= upto.index);
        if wrong.is_some() || self.copies.contains_key(&(node, range)) {
            self.copies.insert((node, range), wrong);
        }
    }

    /// A difference was found, whichever replica was reported: the leader's may be the wrong one, and so may most.
    fn is_noticed(&mut self, range: RangeId) -> bool {
        let mut is_known = false;
        for ((_, rotten), wrong) in &mut self.copies {
            if *rotten == range {
                (*wrong, is_known) = (None, true);
            }
        }
        is_known
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const N1: NodeId = NodeId(1);
    const N2: NodeId = NodeId(2);

    fn at(index: Index) -> LogId {
        LogId { term: 1, index }
    }

    /// The leader's wrong state may be sent to every new replica, until no sound one is left.
    #[test]
    fn a_wrong_state_spreads_by_snapshot() {
        let mut rot = Rot::default();
        rot.begin(N1, 8, 100, "unused".into());
        rot.saw(
            N1,
            8,
            &Event::SnapshotStarted {
                to: N2,
                at: at(120),
            },
        );
        assert!(!rot.is_unnoticed(N2, 8));
        rot.saw(N2, 8, &Event::SnapshotInstalled { at: at(120) });
        assert!(rot.is_unnoticed(N1, 8) && rot.is_unnoticed(N2, 8));
        // After a restart, the log has corrected the first replica, and the second has the wrong state in its files.
        rot.is_replayed(N1, |_| false);
        rot.is_replayed(N2, |_| true);
        assert!(!rot.is_unnoticed(N1, 8) && rot.is_unnoticed(N2, 8));
    }

    #[test]
    fn a_snapshot_from_before_is_sound_and_replaces_what_is_wrong() {
        let mut rot = Rot::default();
        rot.begin(N1, 8, 100, "unused".into());
        rot.begin(N2, 8, 100, "unused".into());
        rot.saw(N1, 8, &Event::SnapshotStarted { to: N2, at: at(99) });
        rot.saw(N2, 8, &Event::SnapshotInstalled { at: at(99) });
        assert!(!rot.is_unnoticed(N2, 8));
    }

    #[test]
    fn a_tie_counts_as_found() {
        let mut rot = Rot::default();
        rot.begin(N1, 8, 100, "unused".into());
        assert!(rot.saw(N2, 8, &Event::Undecided { at: 120 }));
        assert_eq!(rot.unnoticed().count(), 0);
    }

    #[test]
    fn a_difference_is_explained_by_a_wrong_copy_of_the_same_range() {
        let mut rot = Rot::default();
        rot.begin(N1, 8, 100, "unused".into());
        let differs = Event::Mismatch { node: N2, at: 120 };
        assert!(!rot.saw(N2, 16, &differs));
        assert!(rot.saw(N2, 8, &differs));
        assert_eq!(rot.unnoticed().count(), 0);
    }
}
