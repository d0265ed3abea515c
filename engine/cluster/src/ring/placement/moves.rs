//! The difference between two tables: the replicas to make, those to give up, and the leaders that change.

use super::{NodeId, Table};

/// A replica of a range that a node gets, or gives up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Change {
    /// The range.
    pub arc: u16,
    /// The node.
    pub node: NodeId,
}

/// A range that gets another leader: a handover of leadership, with no data of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LeaderChange {
    /// The range.
    pub arc: u16,
    /// The former leader.
    pub from: NodeId,
    /// The new leader.
    pub to: NodeId,
}

/// The changes from one table to another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Moves {
    /// Replicas to make: the data to be sent.
    pub added: Vec<Change>,
    /// Replicas that are no longer needed once those are made.
    pub dropped: Vec<Change>,
    /// Leaders that change.
    pub masters: Vec<LeaderChange>,
}

impl Moves {
    /// Whether nothing has to be done.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.added.is_empty() && self.dropped.is_empty() && self.masters.is_empty()
    }
}

/// The changes from `old` to `new`, range by range. Both are tables of one cluster: ranges that only one of them has
/// are left out.
#[must_use]
pub fn moves(old: &Table, new: &Table) -> Moves {
    let mut moves = Moves::default();
    for (arc, (old, new)) in (0..).zip(old.rows().zip(new.rows())) {
        let change = |&node| Change { arc, node };
        let is_new = |node: &&NodeId| !old.contains(node);
        let is_gone = |node: &&NodeId| !new.contains(node);
        moves.added.extend(new.iter().filter(is_new).map(change));
        moves.dropped.extend(old.iter().filter(is_gone).map(change));
        let (from, to) = (old[0], new[0]);
        if from != to {
            moves.masters.push(LeaderChange { arc, from, to });
        }
    }
    moves
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moves_tell_what_is_copied_what_goes_and_which_node_takes_over() {
        let table = |rows: [[u64; 2]; 2]| {
            Table::try_from(rows.map(|row| row.map(NodeId).to_vec()).to_vec()).unwrap()
        };
        let (old, new) = (table([[1, 2], [3, 4]]), table([[2, 1], [3, 5]]));
        let change = |arc, node| Change {
            arc,
            node: NodeId(node),
        };
        let (from, to) = (NodeId(1), NodeId(2));
        assert_eq!(
            moves(&old, &new),
            Moves {
                added: vec![change(1, 5)],
                dropped: vec![change(1, 4)],
                masters: vec![LeaderChange { arc: 0, from, to }],
            }
        );
        assert!(moves(&new, &new).is_empty());
    }
}
