//! Requests that a Sentinel sends to other nodes over the cluster bus.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use trilith::Durability;
use trilith_cluster::ring::NodeId;
use trilith_frontend::broadcast::Broadcast;
use trilith_redis::command::Reply;
use trilith_store::sorted::SortedMap;

use super::failover;
use crate::server::Member;
use crate::server::data_dir::node_files;
use crate::server::shared::Shared;

/// The interval between queries for the other nodes' Sentinel ports, which may change when they restart.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(1);

/// The first interval for querying a new member. It doubles until the member replies. Otherwise a member that fails shortly
/// after joining would never be listed.
const MIN_DISCOVERY_INTERVAL: Duration = Duration::from_millis(25);

/// The file in the data directory that stores the other Sentinels' ports.
const PORTS_FILE: &str = "sentinels";

type Ports = SortedMap<NodeId, u16>;

/// A Sentinel request. Every node responds to it, with or without a Sentinel port.
#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    /// Requests a node's ID and its Sentinel port for this master name, or 0.
    Port(String),
    /// Requests that the leader hand over to the preferred leader.
    HandOver,
    /// Requests a node's ID, or null if the node is not eligible to lead.
    Candidate,
    /// Requests from the leader the IDs of the followers whose clocks are skewed.
    SkewedFollowers,
}

impl Request {
    /// Broadcasts the request to all other nodes, and returns the responses of the reachable ones.
    pub async fn send(&self, member: &Member) -> Vec<Reply> {
        let request = postcard::to_allocvec(self).unwrap_or_default();
        Broadcast::Host(request.into()).send(member).await
    }

    /// Executes the request on this node.
    pub fn execute(self, shared: &Shared, member: &Member) -> Reply {
        match self {
            Self::Port(name) => {
                let settings = &shared.extension.config.sentinel;
                let port = settings.port().filter(|_| settings.sentinel_name == name);
                let fields = [member.id().0.cast_signed(), port.unwrap_or(0).into()];
                Reply::Array(fields.map(Reply::Int).into())
            }
            Self::HandOver => {
                failover::hand_over(member);
                Reply::OK
            }
            Self::Candidate if !member.check_health().condition.is_leader_eligible() => Reply::Null,
            Self::Candidate => failover::encode_nodes(&[member.id()]),
            Self::SkewedFollowers => failover::encode_nodes(&failover::skewed_followers(member)),
        }
    }
}

/// Keeps the other Sentinels' ports up to date. The port of a member that is down is retained, even across restarts. Never
/// returns.
pub(super) async fn discover(member: &Member, shared: &Shared) {
    let mut saved = node_files::read(member.dir.path(), PORTS_FILE, "the saved Sentinel ports")
        .unwrap_or_default();
    (shared.extension.sentinel.ports).send_replace(Ports::clone(&saved));
    let request = Request::Port(shared.extension.config.sentinel.sentinel_name.clone());
    let mut interval = MIN_DISCOVERY_INTERVAL;
    loop {
        let members = member_count(member);
        let replies = request.send(member).await;
        let view = member.view();
        let is_member = |node| (view.map.iter()).all(|map| map.members.contains_key(&node));
        shared.extension.sentinel.ports.send_modify(|ports| {
            ports.extend(replies.iter().filter_map(node_and_port));
            ports.retain(|&node, port| *port != 0 && is_member(node));
        });
        let ports = shared.extension.sentinel.ports.borrow().clone();
        if ports != saved && save(member, ports.clone()).await {
            saved = ports;
        }
        if replies.iter().filter_map(node_and_port).count() + 1 >= members {
            interval = DISCOVERY_INTERVAL;
        }
        interval = match tokio::time::timeout(interval, await_resize(member, members)).await {
            Ok(()) => MIN_DISCOVERY_INTERVAL,
            Err(_elapsed) => (interval * 2).min(DISCOVERY_INTERVAL),
        };
    }
}

fn member_count(member: &Member) -> usize {
    (member.view().map.as_ref()).map_or(0, |map| map.members.len())
}

/// Waits until the cluster's size differs from `members`.
async fn await_resize(member: &Member, members: usize) {
    while member_count(member) == members {
        tokio::time::sleep(MIN_DISCOVERY_INTERVAL).await;
    }
}

/// Saves the ports, and returns whether that succeeded. Errors are not logged, because the store reports disk failures.
async fn save(member: &Member, ports: Ports) -> bool {
    let dir = Arc::clone(&member.dir);
    let write = move || node_files::write(&dir, PORTS_FILE, &ports, Durability::Synced);
    matches!(tokio::task::spawn_blocking(write).await, Ok(Ok(())))
}

fn node_and_port(reply: &Reply) -> Option<(NodeId, u16)> {
    let Reply::Array(fields) = reply else {
        return None;
    };
    let [Reply::Int(node), Reply::Int(port)] = fields[..] else {
        return None;
    };
    Some((NodeId(node.cast_unsigned()), port.try_into().ok()?))
}
