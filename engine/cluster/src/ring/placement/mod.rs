//! Placement: which nodes hold the replicas of each range, and which of them should be its leader.
//!
//! [`place`] makes a new [`Table`] from the old one and the members. It is a pure function: the same table and the same
//! members give the same result on every node, in whatever order they are listed and on whatever platform, as it
//! computes with integers only. It says where replicas belong, not how they get there: each range decides by itself
//! which replicas vote, and when data is copied.
//!
//! Every bound that a table keeps is the floor or the ceiling of one ideal in which each member holds the same fraction
//! of every range. A flow with integral bounds has an integral solution, so a table within all bounds exists, and from
//! any part of one an augmenting path leads on. Hence the three steps: `shares` computes the bounds, `copies` keeps the
//! existing replicas that fit and finds a path for each that is missing, `leaders` does the same with one leader for
//! each range.

mod copies;
mod leaders;
mod moves;
mod path;
mod shares;
mod table;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

pub use moves::{Change, LeaderChange, Moves, moves};
pub use table::Table;

pub use super::ids::NodeId;

use trilith_store::random::Random;
use trilith_store::sorted::sort_short;

/// The stage of a member's life cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum State {
    /// Known, but not ready to hold anything yet.
    Joining,
    /// Holds its share.
    Active,
    /// Gives up all that it holds, and can be removed when it holds nothing.
    Draining,
}

/// A node as placement sees it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Member {
    /// Which node it is.
    pub id: NodeId,
    /// Its failure domain: a machine, a rack, a data centre. Replicas of one range avoid sharing one.
    pub zone: String,
    /// Its share of replicas and leaders, relative to that of other members. With weight 0 it holds nothing.
    pub weight: u32,
    /// Only an active member holds replicas.
    pub state: State,
}

/// The table for `members`, with `copies` replicas of each range, or one on every member if there are fewer.
///
/// In this order of precedence:
///
/// 1. a member's replicas are its share of all by weight, rounded down or up, and at most one of each range;
/// 2. the replicas of a range are spread over as many zones as these shares permit;
/// 3. replicas stay where they are, as far as 1 and 2 permit;
/// 4. a member leads its share of ranges by weight, rounded down or up, as near as its replicas permit;
/// 5. leaders stay the same, as far as 4 permits.
///
/// With no active member there is nowhere to move to, and the old table stays.
///
/// ```
/// use trilith_cluster::ring::placement::{Member, NodeId, State, Table, moves, place};
/// let member = |id| Member { id: NodeId(id), zone: format!("rack {id}"), weight: 1, state: State::Active };
/// let four = place(&Table::new_single(NodeId(1)), &[1, 2, 3, 4].map(member), 3);
/// let five = place(&four, &[1, 2, 3, 4, 5].map(member), 3);
/// let copied = moves(&four, &five).added;
/// assert_eq!(copied.len(), 256 * 3 / 5);
/// assert!(copied.iter().all(|copy| copy.node == NodeId(5)));
/// ```
#[must_use]
pub fn place(old: &Table, members: &[Member], copies: usize) -> Table {
    let roster = Roster::new(members);
    if roster.ids.is_empty() {
        return old.clone();
    }
    let old = roster.recognise(old);
    let copies = copies.clamp(1, roster.ids.len());
    let holders = copies::assign(&roster, &old, copies);
    let leaders = leaders::assign(&roster, &old, &holders);
    let rows = holders
        .iter()
        .zip(leaders)
        .zip(&old)
        .map(|((holders, leader), old)| roster.row(holders, leader, old));
    Table::of_rows(rows.collect())
}

/// The members that can hold replicas, in the order of their ids. Within this module a member is its index in this
/// order, a zone likewise, and a row is the members that hold replicas of a range.
struct Roster {
    ids: Vec<NodeId>,
    weights: Vec<u32>,
    /// The zone of each member.
    zones: Vec<usize>,
    /// The members of each zone.
    by_zone: Vec<Vec<usize>>,
}

impl Roster {
    fn new(members: &[Member]) -> Self {
        let mut members: Vec<&Member> = members
            .iter()
            .filter(|member| member.state == State::Active && member.weight > 0)
            .collect();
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

    /// The rows of `table`, without members that can no longer hold replicas.
    fn recognise(&self, table: &Table) -> Vec<OldRow> {
        let place_of = |id| self.ids.binary_search(id).ok();
        table
            .rows()
            .map(|row| OldRow {
                leader: place_of(&row[0]),
                holders: row.iter().filter_map(place_of).collect(),
            })
            .collect()
    }

    /// A row as tables have it: the leader, then the earlier holders in their order, then the new ones.
    fn row(&self, holders: &[usize], leader: usize, old: &OldRow) -> Vec<NodeId> {
        let rank = |&member: &usize| {
            let place = old.holders.iter().position(|&other| other == member);
            (member != leader, place.unwrap_or(usize::MAX), member)
        };
        let mut row = holders.to_vec();
        sort_short(&mut row, rank);
        row.iter().map(|&member| self.ids[member]).collect()
    }

    /// The order in which ranges are taken from or given to a member where nothing else decides. It differs from member
    /// to member, so that a member shares its ranges with many others, and each of them takes over a little when it
    /// fails.
    fn scatter(&self, range: usize, member: usize) -> Reverse<u64> {
        let seed = self.ids[member].0 ^ (range as u64).rotate_left(48);
        Reverse(Random::new(seed).next())
    }
}

/// What is left of a range's row in the old table.
struct OldRow {
    /// The former leader, if it can still hold a replica.
    leader: Option<usize>,
    /// The former holders that can still hold a replica, in the row's order.
    holders: Vec<usize>,
}
