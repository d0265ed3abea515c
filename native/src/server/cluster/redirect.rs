//! Redirects cluster-aware clients to the leader of a command's slot.

use std::sync::Arc;

use trilith_cluster::ring::driver::View;
use trilith_cluster::ring::{Mode, RangeId};
use trilith_redis::command::{Command, Reply};
use trilith_redis::slot::{range_of_slot, slot_of};

use super::{ClusterSession, Topology};
use crate::server::Member;

const CROSSSLOT: Reply = Reply::error("CROSSSLOT Keys in request don't hash to the same slot");

/// Returns the MOVED or CROSSSLOT reply for a command, or `None` if it runs here. A command runs here if it has no keys, if
/// this node leads its slot, or if the client is not cluster-aware, in which case its keys may be in any slots. In
/// standalone mode no client is redirected.
///
/// `view` caches the view that earlier commands of the batch were checked against, and is filled on first use.
pub fn redirect(
    command: &Command,
    session: &ClusterSession,
    member: &Member,
    view: &mut Option<Arc<View>>,
) -> Option<Reply> {
    if !session.is_cluster_aware || member.mode() == Mode::Standalone {
        return None;
    }
    let view = view.get_or_insert_with(|| member.view());
    let topology = Topology::new(view, member.address(), &session.rewriter);
    let leads = |range| member.leads(range);
    moved(command, &topology, session.is_readonly, leads)
}

/// Returns the redirection for a cluster-aware client. `leads` tells whether this node leads a range, and is more current
/// than `topology`.
pub(super) fn moved(
    command: &Command,
    topology: &Topology<'_>,
    reads_replicas: bool,
    leads: impl Fn(RangeId) -> bool,
) -> Option<Reply> {
    let mut keys = command.keys();
    let slot = slot_of(keys.next()?);
    if keys.any(|key| slot_of(key) != slot) {
        return Some(CROSSSLOT);
    }
    let leader = topology.leader(slot);
    let reads_here = reads_replicas && !command.is_write() && topology.has_local_replica(slot);
    // After a leader change, two nodes' views may point to each other. The actual leader therefore serves the command, and
    // a node that has no confirmed leader forwards it.
    let is_elsewhere = leader != topology.me() && topology.has_leader(slot);
    if !is_elsewhere || reads_here || leads(range_of_slot(slot).into()) {
        return None;
    }
    let endpoint = topology.endpoint(leader);
    Some(Reply::Error(format!("MOVED {slot} {endpoint}").into()))
}
