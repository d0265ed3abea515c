//! The status of the replicas on this node.

use serde::{Deserialize, Serialize};

use super::Admin;
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::membership::Member;
use crate::ring::replica::Replica;
use trilith_store::sorted::sort_cold_by_key;
use trilith_store::{Runtime, Storage};

/// A replica on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeStatus {
    /// The range.
    pub range: RangeId,
    /// `master`, `voter`, `learner`, `candidate` or `void`.
    pub role: String,
    /// Its leader, as far as this replica knows.
    pub leader: Option<NodeId>,
    /// The term.
    pub term: u64,
    /// The index of the last entry in the log.
    pub last: u64,
    /// The index up to which entries are known to be committed.
    pub commit: u64,
    /// The index up to which entries are applied.
    pub applied: u64,
    /// The nodes that vote, the preferred leader first.
    pub voters: Vec<NodeId>,
    /// The nodes that learn.
    pub learners: Vec<NodeId>,
    /// How many replicas the range should have.
    pub n: u8,
    /// Replicas that store a write before it is acknowledged.
    pub w: u8,
    /// Replicas that a read asks.
    pub r: u8,
    /// Writes that this node has taken for it since it started.
    pub writes: u64,
    /// Reads that this node has taken for it since it started.
    pub reads: u64,
}

impl<S: Storage, R: Runtime> Admin<S, R> {
    pub fn range_statuses(&self) -> Vec<RangeStatus> {
        let mut statuses = Vec::new();
        for shard in self.shards.each() {
            for range in shard.node.ranges() {
                let lane = shard.lanes.get(&range.id());
                let (writes, reads) = lane.map_or((0, 0), |lane| (lane.writes, lane.reads));
                let local = self.logs.solo.traffic(range.id());
                let mut status = status(range, (writes + local.0, reads + local.1));
                if let Some(last) = self.logs.solo.last(range.id()) {
                    (status.last, status.commit, status.applied) =
                        (last.index, last.index, last.index);
                }
                statuses.push(status);
            }
        }
        sort_cold_by_key(&mut statuses, |status| status.range);
        statuses
    }
}

fn status(range: &Replica, (writes, reads): (u64, u64)) -> RangeStatus {
    let configuration = range.configuration();
    let nodes = |members: &[Member]| members.iter().map(|member| member.node).collect();
    let quorum = configuration.voters.quorum;
    RangeStatus {
        range: range.id(),
        role: role(range).to_owned(),
        leader: range.leader(),
        term: range.term(),
        last: range.last().index,
        commit: range.commit(),
        applied: range.applied().index,
        voters: nodes(&configuration.voters.members),
        learners: nodes(&configuration.learners),
        n: quorum.replicas(),
        w: quorum.acknowledge(),
        r: quorum.read(),
        writes,
        reads,
    }
}

fn role(range: &Replica) -> &'static str {
    if range.is_leader() {
        "master"
    } else if range.state().void {
        "void"
    } else if range.is_candidate() {
        "candidate"
    } else if range.configuration().is_voter(range.me().node) {
        "voter"
    } else {
        "learner"
    }
}
