//! The status of the replicas on this node.

use serde::{Deserialize, Serialize};

use super::Admin;
use crate::ring::ids::{LogId, NodeId, RangeId};
use crate::ring::membership::Member;
use crate::ring::replica::Replica;
use trilith_store::sorted::sort_cold_by_key;
use trilith_store::{Runtime, Storage};

/// The status of a local replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeStatus {
    /// The range's ID.
    pub range: RangeId,
    /// `master` (leader), `voter` (voting follower), `learner`, `candidate` or `void` (diverged from the leader, and
    /// unusable until a snapshot replaces it).
    pub role: String,
    /// The leader known to this replica.
    pub leader: Option<NodeId>,
    /// The replica's current term.
    pub term: u64,
    /// The index of the last entry in the log.
    pub last: u64,
    /// The commit index.
    pub commit: u64,
    /// The index of the last applied entry.
    pub applied: u64,
    /// The voting members, with the preferred leader first.
    pub voters: Vec<NodeId>,
    /// The non-voting members.
    pub learners: Vec<NodeId>,
    /// The replication factor.
    pub n: u8,
    /// The write quorum: replicas that store a write before it is acknowledged.
    pub w: u8,
    /// The read quorum.
    pub r: u8,
    /// Writes to the range that this node has received since it started.
    pub writes: u64,
    /// Reads of the range that this node has received since it started.
    pub reads: u64,
}

impl<S: Storage, R: Runtime> Admin<S, R> {
    pub fn range_statuses(&self) -> Vec<RangeStatus> {
        let mut statuses = Vec::new();
        for shard in self.shards.lock_each() {
            for replica in shard.mux.replicas() {
                let queue = shard.queues.get(&replica.id());
                let (writes, reads) = queue.map_or((0, 0), |queue| (queue.writes, queue.reads));
                let (solo_writes, solo_reads) = self.logs.solo.request_counts(replica.id());
                let mut status = status(replica, writes + solo_writes, reads + solo_reads);
                if let Some(LogId { index, .. }) = self.logs.solo.last_log_id(replica.id()) {
                    (status.last, status.commit, status.applied) = (index, index, index);
                }
                statuses.push(status);
            }
        }
        sort_cold_by_key(&mut statuses, |status| status.range);
        statuses
    }
}

fn status(replica: &Replica, writes: u64, reads: u64) -> RangeStatus {
    let configuration = replica.configuration();
    let nodes = |members: &[Member]| members.iter().map(|member| member.node).collect();
    let quorum = configuration.voters.quorum;
    RangeStatus {
        range: replica.id(),
        role: role(replica).to_owned(),
        leader: replica.leader(),
        term: replica.term(),
        last: replica.last().index,
        commit: replica.commit(),
        applied: replica.applied().index,
        voters: nodes(&configuration.voters.members),
        learners: nodes(&configuration.learners),
        n: quorum.replica_count(),
        w: quorum.write_quorum(),
        r: quorum.read_quorum(),
        writes,
        reads,
    }
}

fn role(replica: &Replica) -> &'static str {
    if replica.is_leader() {
        "master"
    } else if replica.state().has_diverged {
        "void"
    } else if replica.is_candidate() {
        "candidate"
    } else if replica.configuration().is_voter(replica.me().node) {
        "voter"
    } else {
        "learner"
    }
}
