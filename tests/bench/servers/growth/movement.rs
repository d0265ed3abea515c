//! Computes the expected data movement from the placement function, and the actual movement.

use std::io;

use serde_json::Value;
use trilith_cluster::ring::NodeId;
use trilith_cluster::ring::placement::{Member, State, Table, moves, place};

use crate::cluster_status::{VotersByRange, elements};

/// The difference between two placements.
#[derive(Default)]
pub struct Moves {
    /// Replicas on nodes that did not hold the range before.
    pub replicas: usize,
    /// Ranges whose leader changed.
    pub leaders: usize,
}

impl Moves {
    /// Computes the moves from the placement `before` to a placement on the members in `status`.
    pub fn expected(before: &VotersByRange, status: &Value, replicas: usize) -> io::Result<Self> {
        let parse_row = |ids: &Vec<String>| ids.iter().map(|id| parse_node_id(id)).collect();
        let rows: io::Result<Vec<Vec<NodeId>>> = before.values().map(parse_row).collect();
        let old = Table::try_from(rows?)
            .map_err(|error| io::Error::other(format!("invalid placement: {error}")))?;
        let moves = moves(&old, &place(&old, &members(status)?, replicas));
        Ok(Self {
            replicas: moves.added.len(),
            leaders: moves.masters.len(),
        })
    }

    pub fn between(before: &VotersByRange, after: &VotersByRange) -> Self {
        let mut moves = Self::default();
        for (range, new) in after {
            let old = before.get(range).map_or(&[][..], Vec::as_slice);
            moves.replicas += new.iter().filter(|id| !old.contains(id)).count();
            moves.leaders += usize::from(old.first() != new.first());
        }
        moves
    }
}

fn parse_node_id(id: &str) -> io::Result<NodeId> {
    let invalid = |error| io::Error::other(format!("invalid node id {id:?}: {error}"));
    u64::from_str_radix(id, 16).map(NodeId).map_err(invalid)
}

fn members(status: &Value) -> io::Result<Vec<Member>> {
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
    elements(&status["members"]).map(member).collect()
}
