//! Discovery of members whose addresses have changed, by querying the contact nodes that the operator has configured.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use trilith_cluster::ring::{Mode, NodeId};
use trilith_store::sorted::SortedMap;

use super::address::{bus_address, port_of};
use super::dial;
use super::frame::FrameReader;
use super::handshake::DialRequest;
use super::peer::{LinkState, Peer};
use super::rejection::{LinkError, Rejection};
use super::shared::Shared;
use super::version::MIN_GOSSIP_PROTOCOL;

/// How often to check for unreachable members.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The initial and maximum backoff between queries of the contact nodes.
const MIN_QUERY_BACKOFF: Duration = Duration::from_millis(250);
const MAX_QUERY_BACKOFF: Duration = Duration::from_secs(15);

/// How long a member may be unreachable, as during a restart, before a warning is logged.
const WARNING_DELAY: Duration = Duration::from_secs(10);

/// The initial and maximum interval between warnings about the same nodes.
const MIN_WARNING_INTERVAL: Duration = Duration::from_secs(60);
const MAX_WARNING_INTERVAL: Duration = Duration::from_secs(3600);

/// The kind of node that was found at an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProbeResult {
    /// The probing node itself.
    ThisNode,
    /// A node that belongs to no cluster yet.
    New(NodeId),
    /// A member of a cluster, with that cluster's mode.
    Member(NodeId, Mode),
}

/// Identifies the node at `HOST:PORT`, and records it and the member addresses that it reports. A host name may resolve to
/// several nodes, including this one. Returns the first member among them, or a non-member only if all respond.
pub(super) async fn probe(shared: &Shared, address: &str) -> Result<ProbeResult, LinkError> {
    let (mut found, mut last_error) = (ProbeResult::ThisNode, None);
    for address in resolve(shared, address).await? {
        match probe_address(shared, &address).await {
            Ok(member @ ProbeResult::Member(..)) => return Ok(member),
            Ok(new) => found = new,
            Err(error) if error.is_same_node() => {}
            Err(error) => last_error = Some(error),
        }
    }
    last_error.map_or(Ok(found), Err)
}

/// Returns the addresses of a name that resolves to several. Any other name is returned as is, so that each connection
/// resolves it again.
async fn resolve(shared: &Shared, address: &str) -> Result<Vec<String>, LinkError> {
    let bus = bus_address(address).map_err(std::io::Error::other)?;
    let lookup = tokio::net::lookup_host(bus);
    let resolved = match tokio::time::timeout(shared.limits.handshake_timeout, lookup).await {
        Ok(resolved) => resolved?,
        Err(_elapsed) => return Err(LinkError::Lost(std::io::ErrorKind::TimedOut.into())),
    };
    let port = port_of(address).unwrap_or_default();
    let resolved: Vec<String> = resolved
        .map(|resolved| SocketAddr::new(resolved.ip(), port).to_string())
        .collect();
    Ok(match resolved.len() {
        0 | 1 => vec![address.to_owned()],
        _ => resolved,
    })
}

async fn probe_address(shared: &Shared, address: &str) -> Result<ProbeResult, LinkError> {
    let request = DialRequest {
        node: None,
        is_probe: true,
    };
    let (stream, session) = dial::connect(shared, address, request).await?;
    let record_address = |peer: &Peer| peer.set_probed_address(address.to_owned());
    if shared.register_peer(session.node, record_address).is_none() {
        return Err(LinkError::rejected(Rejection::TooManyPeers));
    }
    let timeout = shared.limits.handshake_timeout;
    let mut reader = FrameReader::new(stream, session.receive_integrity, timeout);
    let gossip = reader.next(|_bytes| ()).await.ok();
    let gossip = gossip.and_then(|frame| shared.receive_gossip(session.node, &frame.payload));
    Ok(match gossip.map(|gossip| gossip.cluster_mode) {
        Some(Some(mode)) => ProbeResult::Member(session.node, mode),
        Some(None) => ProbeResult::New(session.node),
        // Older versions send no gossip, and listen only once they are members.
        None if session.protocol < MIN_GOSSIP_PROTOCOL => {
            ProbeResult::Member(session.node, Mode::Cluster)
        }
        None => return Err(LinkError::closed()),
    })
}

/// Queries `contacts` while any member is unreachable, and logs warnings about such members.
pub(super) async fn run(shared: Arc<Shared>, contacts: Vec<String>) {
    let mut missing: SortedMap<NodeId, Instant> = SortedMap::new();
    let mut throttle = WarningThrottle::default();
    let mut backoff = MIN_QUERY_BACKOFF;
    let mut last_query = Instant::now();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if shared.is_closed() {
            return;
        }
        let unreachable: Vec<NodeId> = shared
            .peers()
            .iter()
            .filter(|peer| peer.is_member() && peer.state() != LinkState::Connected)
            .map(|peer| peer.node)
            .collect();
        missing.retain(|node, _| unreachable.contains(node));
        let now = Instant::now();
        for node in unreachable {
            missing.entry(node).or_insert_with(|| {
                backoff = MIN_QUERY_BACKOFF;
                now
            });
        }
        if !missing.is_empty() && last_query.elapsed() >= backoff {
            for contact in &contacts {
                if let Err(error) = probe(&shared, contact).await {
                    shared.rejections.record(contact, &error);
                    tracing::debug!(
                        contact,
                        "cannot get member addresses from --join node: {error}"
                    );
                }
            }
            last_query = Instant::now();
            backoff = (backoff * 2).min(MAX_QUERY_BACKOFF);
        }
        let is_overdue = |(_, since): &(_, &Instant)| since.elapsed() > WARNING_DELAY;
        let overdue = Vec::from_iter(missing.iter().filter(is_overdue).map(|(node, _)| *node));
        if throttle.is_due(&overdue, now) {
            warn_unreachable(&shared, &overdue, &contacts);
        }
    }
}

/// The rate limit for warnings about unreachable members, with exponential backoff.
#[derive(Default)]
struct WarningThrottle {
    nodes: Vec<NodeId>,
    last_warning: Option<Instant>,
    interval: Duration,
}

impl WarningThrottle {
    /// Returns whether a warning about `nodes` is due, and if so records it as logged.
    fn is_due(&mut self, nodes: &[NodeId], now: Instant) -> bool {
        if nodes.is_empty() {
            *self = Self::default();
            return false;
        }
        let has_new_node = nodes.iter().any(|node| !self.nodes.contains(node));
        let is_recent = |last| now - last < self.interval;
        if !has_new_node && self.last_warning.is_some_and(is_recent) {
            return false;
        }
        self.interval = match has_new_node {
            true => MIN_WARNING_INTERVAL,
            false => (self.interval * 2).min(MAX_WARNING_INTERVAL),
        };
        self.nodes = nodes.to_vec();
        self.last_warning = Some(now);
        true
    }
}

fn warn_unreachable(shared: &Shared, overdue: &[NodeId], contacts: &[String]) {
    let peers = shared.peers();
    let members = peers.iter().filter(|peer| peer.is_member()).count() + 1;
    let overdue: Vec<String> = peers
        .iter()
        .filter(|peer| overdue.contains(&peer.node))
        .map(|peer| format!("{:016x} at {}", peer.node, peer.addresses().join(" or ")))
        .collect();
    let advice = match contacts {
        [] => "restart them or this node with --join HOST:PORT of a running member",
        _ => "add a member to --join that they can also reach",
    };
    tracing::warn!(
        nodes = overdue.join(", "),
        "{} of {members} members are unreachable at their last known addresses; they may be down or cut off; if they \
         are running at new addresses, {advice}",
        overdue.len(),
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_back_off_but_a_newly_missing_node_is_reported_at_once() {
        let mut throttle = WarningThrottle::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let [one, two] = [NodeId(1), NodeId(2)];
        assert!(!throttle.is_due(&[], at(0)));
        assert!(throttle.is_due(&[one], at(0)));
        assert!(!throttle.is_due(&[one], at(59)));
        assert!(throttle.is_due(&[one], at(60)));
        assert!(!throttle.is_due(&[one], at(179)));
        assert!(throttle.is_due(&[one, two], at(179)));
        let warnings = (0..24 * 3600).filter(|second| throttle.is_due(&[one], at(179 + second)));
        assert!((20..35).contains(&warnings.count()));
    }
}
