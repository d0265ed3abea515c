//! Placement: assigns each range's replicas and preferred leader to nodes.
//!
//! [`place`] computes a new [`Table`] from the old one and the members. It is a pure function that uses only integer
//! arithmetic, so every node gets the same result, on any platform and for any order of the members. The table is only a
//! target: each range decides which replicas vote, and when data is copied.
//!
//! Every lower or upper bound on a table's counts is the floor or the ceiling of a fractional solution in which each member
//! holds the same fraction of every range. A flow with integer bounds has an integer solution, so a valid table exists, and
//! any partial table can be extended by an augmenting path. There are three phases: `shares` computes the bounds,
//! `replicas` keeps the existing replicas that fit and finds a path for each missing one, and `leaders` does the same for
//! each range's leader.

mod leaders;
mod moves;
mod path;
mod replicas;
mod shares;
mod table;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

pub use moves::{LeaderChange, Moves, ReplicaChange, moves};
pub use table::Table;

pub use super::ids::NodeId;

use trilith_store::random::Random;
use trilith_store::sorted::sort_short;

/// The stage of a member's life cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum State {
    /// Registered, but not yet ready to hold replicas.
    Joining,
    /// Holds its share of the replicas.
    Active,
    /// Is giving up its replicas, and can be removed once it has none.
    Draining,
}

/// A node's attributes that affect placement.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Member {
    /// The node's id.
    pub id: NodeId,
    /// The node's failure domain, such as a machine, rack or data centre. Replicas of one range avoid sharing a zone.
    pub zone: String,
    /// The node's share of replicas and leaders, relative to other members. A node with weight 0 holds no replicas.
    pub weight: u32,
    /// Only an active member holds replicas.
    pub state: State,
}

/// Computes the table for `members`, with `replica_count` replicas of each range, or one on every member if there are fewer
/// members.
///
/// The goals, in order of priority:
///
/// 1. each member holds its weighted share of the replicas, rounded down or up, and at most one of each range;
/// 2. the replicas of a range are spread over as many zones as these shares permit;
/// 3. replicas stay where they are, as far as 1 and 2 permit;
/// 4. each member leads its weighted share of the ranges, rounded down or up, as far as its replicas permit;
/// 5. leaders stay the same, as far as 4 permits.
///
/// Without an active member, the old table is returned unchanged.
///
/// ```
/// use trilith_cluster::ring::placement::{Member, NodeId, State, Table, moves, place};
/// let member = |id| Member { id: NodeId(id), zone: format!("rack {id}"), weight: 1, state: State::Active };
/// let four = place(&Table::new_single(NodeId(1)), &[1, 2, 3, 4].map(member), 3);
/// let five = place(&four, &[1, 2, 3, 4, 5].map(member), 3);
/// let added = moves(&four, &five).added;
/// assert_eq!(added.len(), 256 * 3 / 5);
/// assert!(added.iter().all(|replica| replica.node == NodeId(5)));
/// ```
#[must_use]
pub fn place(old: &Table, members: &[Member], replica_count: usize) -> Table {
    let eligible = EligibleMembers::new(members);
    if eligible.ids.is_empty() {
        return old.clone();
    }
    let old = eligible.index_rows(old);
    let replica_count = replica_count.clamp(1, eligible.ids.len());
    let holders = replicas::assign(&eligible, &old, replica_count);
    let leaders = leaders::assign(&eligible, &old, &holders);
    let rows = holders.iter().zip(leaders).zip(&old);
    let rows = rows.map(|((holders, leader), old)| eligible.row(holders, leader, old));
    Table::from_rows(rows.collect())
}

/// The members that can hold replicas, in order of id. Within this module, members and zones are identified by their
/// indexes here, and a row is the list of members that hold a range.
struct EligibleMembers {
    ids: Vec<NodeId>,
    weights: Vec<u32>,
    /// The zone of each member.
    zones: Vec<usize>,
    /// The members of each zone.
    by_zone: Vec<Vec<usize>>,
}

impl EligibleMembers {
    fn new(members: &[Member]) -> Self {
        let is_eligible = |member: &&Member| member.state == State::Active && member.weight > 0;
        let mut members: Vec<&Member> = members.iter().filter(is_eligible).collect();
        sort_short(&mut members, |&member| member);
        members.dedup_by_key(|member| member.id);

        let mut names: Vec<&str> = members.iter().map(|member| &*member.zone).collect();
        sort_short(&mut names, |&name| name);
        names.dedup();
        let zone_of = |member: &&Member| names.partition_point(|&name| name < &*member.zone);
        let zones: Vec<usize> = members.iter().map(zone_of).collect();
        let mut by_zone = vec![Vec::new(); names.len()];
        for (member, &zone) in zones.iter().enumerate() {
            by_zone[zone].push(member);
        }
        Self {
            ids: members.iter().map(|member| member.id).collect(),
            weights: members.iter().map(|member| member.weight).collect(),
            zones,
            by_zone,
        }
    }

    fn len(&self) -> usize {
        self.ids.len()
    }

    /// Converts the rows of `table` to member indexes, dropping members that can no longer hold replicas.
    fn index_rows(&self, table: &Table) -> Vec<PreviousHolders> {
        let index_of = |id| self.ids.binary_search(id).ok();
        let rows = table.rows().map(|row| PreviousHolders {
            leader: index_of(&row[0]),
            holders: row.iter().filter_map(index_of).collect(),
        });
        rows.collect()
    }

    /// Builds a table row: the leader, then the previous holders in their old order, then the new ones.
    fn row(&self, holders: &[usize], leader: usize, old: &PreviousHolders) -> Vec<NodeId> {
        let rank = |&member: &usize| {
            let position = old.holders.iter().position(|&other| other == member);
            (member != leader, position.unwrap_or(usize::MAX), member)
        };
        let mut row = holders.to_vec();
        sort_short(&mut row, rank);
        row.iter().map(|&member| self.ids[member]).collect()
    }

    /// A pseudo-random key that breaks ties when ranges are assigned to or taken from a member. The key differs between
    /// members, so each member has ranges in common with many others, which spreads the load when a member fails.
    fn tie_breaker(&self, range: usize, member: usize) -> Reverse<u64> {
        let seed = self.ids[member].0 ^ (range as u64).rotate_left(48);
        Reverse(Random::new(seed).next())
    }
}

/// A range's row in the old table, restricted to members that can still hold replicas.
struct PreviousHolders {
    /// The former leader, if it can still hold a replica.
    leader: Option<usize>,
    /// The former holders that can still hold a replica, in the row's order.
    holders: Vec<usize>,
}
