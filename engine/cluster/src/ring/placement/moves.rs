//! The difference between two placement tables: replicas to create, replicas to drop, and leader changes.

use super::{NodeId, Table};

/// A replica that a node gains or loses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ReplicaChange {
    /// The range's id.
    pub range: u16,
    /// The node that gains or loses the replica.
    pub node: NodeId,
}

/// A transfer of a range's leadership, which moves no data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LeaderChange {
    /// The range's id.
    pub range: u16,
    /// The former leader.
    pub from: NodeId,
    /// The new leader.
    pub to: NodeId,
}

/// The changes from one table to another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Moves {
    /// The replicas to create, whose data must be transferred.
    pub added: Vec<ReplicaChange>,
    /// The replicas to drop once the new ones exist.
    pub dropped: Vec<ReplicaChange>,
    /// The leader changes.
    pub masters: Vec<LeaderChange>,
}

impl Moves {
    /// Whether there are no changes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.added.is_empty() && self.dropped.is_empty() && self.masters.is_empty()
    }
}

/// Returns the changes from `old` to `new`, in order of range. Ranges that only one of the tables has are ignored.
#[must_use]
pub fn moves(old: &Table, new: &Table) -> Moves {
    let mut moves = Moves::default();
    for (range, (old, new)) in (0..).zip(old.rows().zip(new.rows())) {
        let change = |&node| ReplicaChange { range, node };
        let is_new = |node: &&NodeId| !old.contains(node);
        let is_dropped = |node: &&NodeId| !new.contains(node);
        moves.added.extend(new.iter().filter(is_new).map(change));
        let dropped = old.iter().filter(is_dropped);
        moves.dropped.extend(dropped.map(change));
        let (from, to) = (old[0], new[0]);
        if from != to {
            moves.masters.push(LeaderChange { range, from, to });
        }
    }
    moves
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moves_list_added_and_dropped_replicas_and_leader_changes() {
        let table = |rows: [[u64; 2]; 2]| {
            Table::try_from(rows.map(|row| row.map(NodeId).to_vec()).to_vec()).unwrap()
        };
        let (old, new) = (table([[1, 2], [3, 4]]), table([[2, 1], [3, 5]]));
        let change = |range, node| ReplicaChange { range, node };
        let (from, to) = (NodeId(1), NodeId(2));
        let expected = Moves {
            added: vec![change(1, NodeId(5))],
            dropped: vec![change(1, NodeId(4))],
            masters: vec![LeaderChange { range: 0, from, to }],
        };
        assert_eq!(moves(&old, &new), expected);
        assert!(moves(&new, &new).is_empty());
    }
}
