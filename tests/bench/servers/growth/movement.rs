//! Computes the expected data movement from the placement function, and the actual movement.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use serde_json::Value;
use trilith_cluster::ring::NodeId;
use trilith_cluster::ring::placement::{Member, State, Table, moves, place};

/// The voters of each range, the leader first.
pub type VotersByRange = BTreeMap<u64, Vec<String>>;

/// The numbers of replicas and leaders that the placement function moves.
pub struct ExpectedMoves {
    pub replicas: usize,
    pub leaders: usize,
}

/// Computes the moves from the placement `before` to a placement on the members in `status`.
pub fn expected_moves(
    before: &VotersByRange,
    status: &Value,
    replicas: usize,
) -> io::Result<ExpectedMoves> {
    let rows = before
        .values()
        .map(|ids| ids.iter().map(|id| parse_node_id(id)).collect());
    let rows = rows.collect::<io::Result<Vec<Vec<NodeId>>>>()?;
    let old = Table::try_from(rows)
        .map_err(|error| io::Error::other(format!("the ranges were no table before: {error}")))?;
    let new = place(&old, &members(status)?, replicas);
    let moves = moves(&old, &new);
    Ok(ExpectedMoves {
        replicas: moves.added.len(),
        leaders: moves.masters.len(),
    })
}

fn parse_node_id(id: &str) -> io::Result<NodeId> {
    let number = u64::from_str_radix(id, 16);
    number
        .map(NodeId)
        .map_err(|error| io::Error::other(format!("{id:?} is no node's id: {error}")))
}

fn members(status: &Value) -> io::Result<Vec<Member>> {
    let members = status["members"].as_array().map_or(&[][..], Vec::as_slice);
    let member = |row: &Value| {
        Ok(Member {
            id: parse_node_id(row["id"].as_str().unwrap_or_default())?,
            zone: row["zone"].as_str().unwrap_or_default().to_owned(),
            weight: row["weight"].as_u64().unwrap_or(1) as u32,
            state: match row["state"].as_str() {
                Some("active") => State::Active,
                Some("draining") => State::Draining,
                _ => State::Joining,
            },
        })
    };
    members.iter().map(member).collect()
}

/// Returns the number of replicas added and the number of leaders changed.
pub fn actual_moves(before: &VotersByRange, after: &VotersByRange) -> (usize, usize) {
    let (mut replicas, mut leaders) = (0, 0);
    for (range, new_voters) in after {
        let old_voters: BTreeSet<&String> = before.get(range).into_iter().flatten().collect();
        replicas += new_voters
            .iter()
            .filter(|id| !old_voters.contains(id))
            .count();
        let leader = before.get(range).and_then(|ids| ids.first());
        leaders += usize::from(leader != new_voters.first());
    }
    (replicas, leaders)
}
