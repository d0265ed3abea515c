//! Which commands a node does not run: those for slots of others, if the client knows where these are.

use std::sync::Arc;

use trilith::command::{Command, Reply};
use trilith::ring::driver::View;
use trilith::ring::{Mode, RangeId};
use trilith::slot::{range_of_slot, slot_of};

use super::{ClusterSession, Topology};
use crate::server::Member;

const CROSSSLOT: Reply = Reply::error("CROSSSLOT Keys in request don't hash to the same slot");

/// The reply to a command that is not to be run here. `None` for all that are: a command without keys, one
/// whose slot is led here, and any of a client that does not know the map: for it, keys may be in any slots. In
/// standalone mode no client is redirected.
///
/// `view` is the one that the commands before it in the batch were judged by; it is taken if need be.
pub fn redirect(
    command: &Command,
    cluster_session: &ClusterSession,
    member: &Member,
    view: &mut Option<Arc<View>>,
) -> Option<Reply> {
    if !cluster_session.knows_map || member.mode() == Mode::Standalone {
        return None;
    }
    let view = view.get_or_insert_with(|| member.view());
    let topology = Topology::new(view, member.address(), &cluster_session.reached);
    let leads = |range| member.leads(range);
    moved(command, &topology, cluster_session.reads_copies, leads)
}

/// The redirection for a client that knows the map. `leads` is more current than the topology.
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
    let reads_here = reads_replicas && !command.is_write() && topology.is_held_here(slot);
    // Where the leader has just changed, two views may name each other: the node that leads serves, and one that only
    // guesses at the leader forwards.
    let is_elsewhere = leader != topology.me() && topology.has_leader(slot);
    if !is_elsewhere || reads_here || leads(range_of_slot(slot).into()) {
        return None;
    }
    let endpoint = topology.endpoint(leader);
    Some(Reply::Error(format!("MOVED {slot} {endpoint}").into()))
}
