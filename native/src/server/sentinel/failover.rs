//! SENTINEL FAILOVER. Changes the preferred leader in the cluster map, because a plain leadership transfer would be
//! reverted.

use std::time::{Duration, Instant};

use trilith::ErrorKind;
use trilith_cluster::ring::NodeId;
use trilith_cluster::ring::meta::Proposal;
use trilith_cluster::ring::replica::Replica;
use trilith_frontend::leaderless::leader;
use trilith_frontend::stats::may_miss_changes;
use trilith_redis::command::Reply;

use super::Request;
use crate::server::Member;

/// The time that the new preferred leader has to take over.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

const NO_CANDIDATE: Reply = Reply::error("NOGOODSLAVE No suitable replica to promote");
const NO_LEADER: Reply = Reply::error(
    "ERR cannot fail over: this node knows no leader; check the cluster with `trilith cluster status`",
);
const PAUSED: Reply = Reply::error(
    "ERR cannot change the preferred leader while rebalancing is paused; resume it with RING MOVING RESUME",
);
const UNWRITABLE: Reply =
    Reply::error("ERR cannot fail over: this node cannot write to its disk; ask another Sentinel");
const TAKEOVER_TIMED_OUT: Reply = Reply::error(
    "ERR the preferred leader was changed, but does not lead yet; it takes over once it is healthy and has caught up",
);

/// Returns the voters, with the preferred leader first. Empty on a node without a replica.
pub(super) fn voters(member: &Member) -> Vec<NodeId> {
    let status = member.ranges().into_iter().find(|status| status.range == 0);
    status.map(|status| status.voters).unwrap_or_default()
}

/// Executes SENTINEL FAILOVER, and replies once the new preferred leader has taken over.
pub(super) async fn run(member: &Member) -> Reply {
    if may_miss_changes(member) {
        return UNWRITABLE;
    }
    let former_version = member.view().map.as_ref().map_or(0, |map| map.version);
    let successor = match choose_successor(member, &candidates(member).await) {
        Ok(successor) => successor,
        Err(reply) => return reply,
    };
    if let Err(error) = set_preferred_leader(member, successor).await {
        return Reply::from(&error);
    }
    tracing::info!(
        node = format!("{successor:016x}"),
        "preferred leader changed by SENTINEL FAILOVER"
    );
    let started = Instant::now();
    // Request the handover explicitly. Otherwise a leader waits until the node has its whole log, which is rare under load.
    while !has_taken_over(member, successor, former_version) {
        if started.elapsed() > TIMEOUT {
            return TAKEOVER_TIMED_OUT;
        }
        hand_over(member);
        Request::HandOver.send(member).await;
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    Reply::OK
}

/// Whether the leader is `successor`, or a node that a concurrent failover chose after cluster map `former_version`.
fn has_taken_over(member: &Member, successor: NodeId, former_version: u64) -> bool {
    let view = member.view();
    let (Some(map), Some(leader)) = (&view.map, leader(&view)) else {
        return false;
    };
    leader == successor || (map.version > former_version && map.holders(0).first() == Some(&leader))
}

/// Changes the preferred leader. The change is idempotent, so it is retried while its outcome is unknown, as happens when
/// the meta range changes its own leader.
async fn set_preferred_leader(member: &Member, node: NodeId) -> trilith::Result<()> {
    let started = Instant::now();
    loop {
        match member.propose(Proposal::PreferLeader(node)).await {
            Err(error) if error.kind() == ErrorKind::Unknown && started.elapsed() < TIMEOUT => {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            outcome => return outcome,
        }
    }
}

/// The nodes that are reachable and can lead.
async fn candidates(member: &Member) -> Vec<NodeId> {
    let mut skewed = query_nodes(member, Request::SkewedFollowers).await;
    skewed.extend(skewed_followers(member));
    let mut candidates = query_nodes(member, Request::Candidate).await;
    candidates.push(member.id());
    candidates.retain(|node| !skewed.contains(node));
    candidates
}

pub(super) fn skewed_followers(member: &Member) -> Vec<NodeId> {
    let followers = member.inspect(0, Replica::skewed_followers);
    followers.unwrap_or_default()
}

pub(super) fn encode_nodes(nodes: &[NodeId]) -> Reply {
    let ids = nodes.iter().map(|node| Reply::Int(node.0.cast_signed()));
    Reply::Array(ids.collect())
}

/// Sends a request to the other members, and returns the node IDs in their replies.
async fn query_nodes(member: &Member, request: Request) -> Vec<NodeId> {
    let mut nodes = Vec::new();
    for reply in request.send(member).await {
        let Reply::Array(ids) = reply else { continue };
        nodes.extend(ids.iter().filter_map(|id| match id {
            Reply::Int(node) => Some(NodeId(node.cast_unsigned())),
            _ => None,
        }));
    }
    nodes
}

/// Chooses the least preferred voter among the candidates, so that repeated failovers rotate through all voters.
fn choose_successor(member: &Member, candidates: &[NodeId]) -> Result<NodeId, Reply> {
    let view = member.view();
    let (Some(map), Some(leader)) = (&view.map, leader(&view)) else {
        return Err(NO_LEADER);
    };
    if map.rebalancing.paused {
        return Err(PAUSED);
    }
    let voters = voters(member);
    let can_lead =
        |node: &NodeId| *node != leader && voters.contains(node) && candidates.contains(node);
    let mut holders = map.holders(0).iter().copied();
    holders.rfind(can_lead).ok_or(NO_CANDIDATE)
}

/// Transfers leadership if this node leads and the range's configuration prefers another node. Does nothing until that
/// configuration matches the cluster map, because the new leader would transfer it back.
pub(super) fn hand_over(member: &Member) {
    let preferred = voters(member).first().copied();
    let view = member.view();
    let map = view.map.as_ref();
    let is_current = map.is_some_and(|map| map.holders(0).first() == preferred.as_ref());
    // A handover delays writes, so none is started for a node that has failed since it was chosen. Probation after earlier
    // failures does not prevent one, because the operator has chosen this node.
    let is_on_probation =
        |node| view.on_probation.contains(&node) && !view.unreachable.contains(&node);
    let can_take_over = member.inspect(0, Replica::should_hand_over) == Some(true)
        || preferred.is_some_and(is_on_probation);
    if is_current && can_take_over {
        member.hand_over(0, preferred);
    }
}
