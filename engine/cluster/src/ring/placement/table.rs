//! The placement table: the nodes that hold each range's replicas, preferred leader first.
//!
//! Every table, including a deserialized one, has passed [`Table::check`].

use serde::{Deserialize, Serialize};

use super::NodeId;
use crate::ring::ids::RangeId;
use trilith_redis::slot::{RANGE_COUNT, SLOTS};
use trilith_store::sorted::sort_cold;
use trilith_store::{Error, ErrorKind, Result};

/// The target placement of every range's replicas.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<Vec<NodeId>>", into = "Vec<Vec<NodeId>>")]
pub struct Table {
    rows: Vec<Vec<NodeId>>,
}

impl Table {
    /// Creates the table of a single-node cluster.
    #[must_use]
    pub fn new_single(node: NodeId) -> Self {
        Self::from_rows(vec![vec![node]; usize::from(RANGE_COUNT)])
    }

    /// Creates the table of a single-node cluster with `ranges` ranges. That number is fixed when the cluster is created,
    /// and must divide the number of slots.
    pub fn with_ranges(node: NodeId, ranges: u16) -> Result<Self> {
        Self::try_from(vec![vec![node]; usize::from(ranges)])
    }

    /// Returns a table of the first `ranges` rows. That number must divide the number of slots.
    pub(crate) fn truncated(&self, ranges: u16) -> Self {
        Self::from_rows(self.rows.iter().take(ranges.into()).cloned().collect())
    }

    /// Returns a table in which `node` is the preferred leader of every range that it holds.
    pub(crate) fn with_preferred_leader(&self, node: NodeId) -> Self {
        let mut rows = self.rows.clone();
        for row in &mut rows {
            if let Some(index) = row.iter().position(|&holder| holder == node) {
                row[..=index].rotate_right(1);
            }
        }
        Self::from_rows(rows)
    }

    /// Returns a table in which `new`, which must hold no replicas, replaces `old`.
    pub(crate) fn with_node_replaced(&self, old: NodeId, new: NodeId) -> Self {
        let mut rows = self.rows.clone();
        for holder in rows.iter_mut().flatten().filter(|holder| **holder == old) {
            *holder = new;
        }
        Self::from_rows(rows)
    }

    pub(super) fn from_rows(rows: Vec<Vec<NodeId>>) -> Self {
        let table = Self { rows };
        debug_assert!(table.check().is_ok(), "{:?}", table.check());
        table
    }

    /// The number of ranges.
    #[must_use]
    pub fn range_count(&self) -> u16 {
        self.rows.len() as u16
    }

    /// The former name of [`Table::with_ranges`].
    #[doc(hidden)]
    pub fn with_arcs(node: NodeId, ranges: u16) -> Result<Self> {
        Self::with_ranges(node, ranges)
    }

    /// The former name of [`Table::range_count`].
    #[doc(hidden)]
    pub fn arcs(&self) -> u16 {
        self.range_count()
    }

    /// The number of replicas of each range.
    #[must_use]
    pub fn replica_count(&self) -> usize {
        self.rows[0].len()
    }

    /// Iterates over the nodes that hold each range, preferred leader first.
    pub fn rows(&self) -> impl ExactSizeIterator<Item = &[NodeId]> {
        self.rows.iter().map(Vec::as_slice)
    }

    /// The nodes that hold a range, preferred leader first.
    pub(crate) fn row(&self, range: RangeId) -> Option<&[NodeId]> {
        self.rows.get(range as usize).map(Vec::as_slice)
    }

    /// The range of a slot. Slots are counted modulo [`SLOTS`].
    #[must_use]
    pub fn range_of_slot(&self, slot: u16) -> u16 {
        slot % SLOTS / (SLOTS / self.range_count())
    }

    /// The nodes that hold replicas of a slot, the preferred leader first.
    #[must_use]
    pub fn holders(&self, slot: u16) -> &[NodeId] {
        &self.rows[usize::from(self.range_of_slot(slot))]
    }

    /// The preferred leader of a slot.
    #[must_use]
    pub fn preferred_leader(&self, slot: u16) -> NodeId {
        self.holders(slot)[0]
    }

    /// Validates the table: the ranges divide the slots evenly, and all have the same non-zero number of replicas, on
    /// distinct nodes. Balance depends on the members, and is not checked.
    pub fn check(&self) -> Result<()> {
        let invalid =
            |detail| Error::new(ErrorKind::Invalid, "validating the placement table", detail);
        let ranges = self.rows.len();
        if ranges == 0 || ranges > usize::from(SLOTS) || usize::from(SLOTS) % ranges != 0 {
            return Err(invalid(format!(
                "{SLOTS} slots cannot be divided evenly into {ranges} ranges"
            )));
        }
        let replica_count = self.rows[0].len();
        let mut sorted = Vec::new();
        for (range, row) in self.rows.iter().enumerate() {
            if row.is_empty() || row.len() != replica_count {
                let len = row.len();
                return Err(invalid(format!(
                    "range {range} has {len} replicas, but range 0 has {replica_count}"
                )));
            }
            sorted.clone_from(row);
            sort_cold(&mut sorted, Ord::cmp);
            if let Some(duplicate) = sorted.windows(2).find(|pair| pair[0] == pair[1]) {
                let node = duplicate[0].0;
                return Err(invalid(format!(
                    "node {node:016x} has two replicas of range {range}"
                )));
            }
        }
        Ok(())
    }
}

impl TryFrom<Vec<Vec<NodeId>>> for Table {
    type Error = Error;

    fn try_from(rows: Vec<Vec<NodeId>>) -> Result<Self> {
        let table = Self { rows };
        table.check()?;
        Ok(table)
    }
}

impl From<Table> for Vec<Vec<NodeId>> {
    fn from(table: Table) -> Self {
        table.rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use trilith_redis::slot::range_of_slot;

    fn rows(rows: &[&[u64]]) -> Vec<Vec<NodeId>> {
        let row = |row: &&[u64]| row.iter().copied().map(NodeId).collect();
        rows.iter().map(row).collect()
    }

    #[test]
    fn single_node_owns_every_slot() {
        let table = Table::new_single(NodeId(7));
        assert_eq!(
            (table.range_count(), table.replica_count()),
            (RANGE_COUNT, 1)
        );
        assert!((0..SLOTS).all(|slot| table.preferred_leader(slot) == NodeId(7)));
        assert!((0..SLOTS).all(|slot| table.range_of_slot(slot) == range_of_slot(slot)));
    }

    #[test]
    fn slot_owner_is_the_first_holder_of_its_range() {
        let table = Table::try_from(rows(&[&[1, 2], &[2, 3]])).unwrap();
        assert_eq!(table.preferred_leader(8191), NodeId(1));
        assert_eq!(table.preferred_leader(8192), NodeId(2));
        assert_eq!(table.holders(SLOTS - 1), [NodeId(2), NodeId(3)]);
    }

    #[test]
    fn invalid_tables_are_rejected() {
        for (bad, expected) in [
            (&[][..], "0 ranges"),
            (&[&[1][..], &[1], &[1]], "3 ranges"),
            (&[&[][..], &[]], "0 replicas"),
            (&[&[1][..], &[1, 2]], "range 1 has 2 replicas"),
            (
                &[&[1, 2][..], &[3, 3]],
                "node 0000000000000003 has two replicas of range 1",
            ),
        ] {
            let error = Table::try_from(rows(bad)).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
        assert!(Table::with_ranges(NodeId(1), 3).is_err());
    }

    #[test]
    fn table_round_trips_and_is_validated_on_decoding() {
        let table = Table::try_from(rows(&[&[1, 2], &[2, 3]])).unwrap();
        let bytes = postcard::to_allocvec(&table).unwrap();
        assert_eq!(postcard::from_bytes::<Table>(&bytes).unwrap(), table);
        let bad = postcard::to_allocvec(&rows(&[&[1, 1]])).unwrap();
        assert!(postcard::from_bytes::<Table>(&bad).is_err());
    }
}
