//! The identity, limits and peer registry of a cluster bus.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use trilith_cluster::ring::meta::ClusterMap;
use trilith_cluster::ring::{Mode, NodeId};
use trilith_store::sorted::SortedMap;

use super::admission::{self, PeerVerifier};
use super::handshake::{Identity, Session};
use super::own_address::OwnAddress;
use super::peer::Peer;
use super::pubsub::MessageHandler;
use super::rejection::{LinkError, RejectionStats};
use super::{dial, version};
use crate::server::net::stream::Stream;
use crate::server::process::task::boxed;

/// The maximum number of registered peers that are not cluster members.
const MAX_NON_MEMBERS: usize = 1024;

/// Timeouts and size limits of the cluster bus.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// How long a peer may take to complete the handshake.
    pub handshake_timeout: Duration,
    /// How long a connection may receive nothing before it is closed.
    pub read_timeout: Duration,
    /// The interval between heartbeats on a connection.
    pub heartbeat_interval: Duration,
    /// How long a connection to a non-member may be unused before it is closed.
    pub idle_timeout: Duration,
    /// The initial reconnect backoff. Jitter shortens each delay by up to half.
    pub min_backoff: Duration,
    /// The maximum reconnect backoff.
    pub max_backoff: Duration,
    /// The size limit of each peer's send queue, applied separately to ordinary and to large packets. The oldest packets
    /// are dropped to stay within it.
    pub queue_bytes: usize,
    /// How long publishers wait for a peer that acknowledges no Pub/Sub messages.
    pub stall_timeout: Duration,
    /// The maximum number of connections that have not authenticated yet.
    pub max_unauthenticated: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            handshake_timeout: Duration::from_secs(5),
            read_timeout: Duration::from_secs(15),
            heartbeat_interval: Duration::from_secs(5),
            idle_timeout: Duration::from_secs(60),
            min_backoff: Duration::from_millis(50),
            max_backoff: Duration::from_secs(2),
            queue_bytes: 32 << 20,
            stall_timeout: Duration::from_secs(3),
            max_unauthenticated: 64,
        }
    }
}

/// The state that all tasks of one cluster bus share.
pub(super) struct Shared {
    pub(super) identity: Identity,
    /// This node's advertised address.
    pub(super) own_address: OwnAddress,
    /// The mode of this node's cluster, once it belongs to one.
    pub(super) cluster_mode: OnceLock<Mode>,
    /// Incremented whenever the known addresses of members change.
    pub(super) gossip_version: AtomicU64,
    /// The oldest protocol version that the cluster map allows.
    pub(super) oldest_protocol: AtomicU16,
    pub(super) limits: Limits,
    pub(super) rejections: RejectionStats,
    /// The number of packets for nodes whose address is unknown.
    pub(super) unroutable_packets: AtomicU64,
    /// Receives the Pub/Sub messages that clients of other nodes publish.
    pub(super) message_handler: MessageHandler,
    pub(super) handle: Handle,
    /// Dropped when the bus is closed, because it keeps a reference to the driver.
    peer_verifier: Mutex<Option<Arc<dyn PeerVerifier>>>,
    registry: Mutex<Registry>,
}

#[derive(Default)]
struct Registry {
    peers: SortedMap<NodeId, Arc<Peer>>,
    is_closed: bool,
}

impl Registry {
    fn add(&mut self, node: NodeId, limits: &Limits) -> Arc<Peer> {
        let peer = self.peers.entry(node);
        Arc::clone(peer.or_insert_with(|| Peer::new(node, limits)))
    }

    fn remove_unused(&mut self) {
        self.peers.retain(|_, peer| peer.is_needed());
    }
}

impl Shared {
    pub(super) fn new(
        identity: Identity,
        limits: Limits,
        gatekeeper: Option<Arc<dyn PeerVerifier>>,
        handle: Handle,
    ) -> Self {
        Self {
            own_address: OwnAddress::new(&identity.announce),
            cluster_mode: OnceLock::new(),
            gossip_version: AtomicU64::new(1),
            oldest_protocol: AtomicU16::new(identity.oldest_protocol),
            identity,
            limits,
            rejections: RejectionStats::default(),
            unroutable_packets: AtomicU64::new(0),
            message_handler: MessageHandler::default(),
            handle,
            peer_verifier: Mutex::new(gatekeeper),
            registry: Mutex::default(),
        }
    }

    /// Returns the identity that this node currently presents on a connection with the local address `local`.
    pub(super) fn identity_at(&self, local: Option<SocketAddr>) -> Identity {
        Identity {
            announce: self.own_address.advertised(local),
            oldest_protocol: self.oldest_protocol.load(Relaxed),
            ..self.identity.clone()
        }
    }

    /// Verifies the peer's data directory and has this node's verified, if the handshake requires it.
    pub(super) async fn admit(
        &self,
        stream: &mut Stream,
        session: &Session,
    ) -> Result<(), LinkError> {
        if !session.needs_admission {
            return Ok(());
        }
        let gatekeeper = self.peer_verifier.lock().clone();
        let gatekeeper = gatekeeper.ok_or_else(LinkError::closed)?;
        admission::exchange(stream, session, &*gatekeeper).await
    }

    /// Fails if the cluster has stopped allowing a connection's protocol version since the handshake.
    pub(super) fn check_protocol(&self, protocol: u16) -> Result<(), LinkError> {
        version::check(protocol, self.oldest_protocol.load(Relaxed))
    }

    pub(super) fn peer(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.registry.lock().peers.get(&node).cloned()
    }

    pub(super) fn peers(&self) -> Vec<Arc<Peer>> {
        self.registry.lock().peers.values().cloned().collect()
    }

    /// Registers a peer, and returns `None` if there are too many non-members or the bus is closed. `init` runs under the
    /// registry's lock and records the peer's details, so that the peer is not removed as unused at once.
    pub(super) fn register_peer<T>(
        &self,
        node: NodeId,
        init: impl FnOnce(&Peer) -> T,
    ) -> Option<(Arc<Peer>, T)> {
        let mut registry = self.registry.lock();
        if !registry.peers.contains_key(&node) {
            registry.remove_unused();
            let non_members = registry.peers.values().filter(|peer| !peer.is_member());
            if non_members.count() >= MAX_NON_MEMBERS {
                return None;
            }
        }
        if registry.is_closed {
            return None;
        }
        let peer = registry.add(node, &self.limits);
        let result = init(&peer);
        Some((peer, result))
    }

    /// Registers the members of a new cluster map, and drops former members.
    pub(super) fn update_members(self: &Arc<Self>, map: &ClusterMap) {
        let mut registry = self.registry.lock();
        if registry.is_closed {
            return;
        }
        self.oldest_protocol
            .fetch_max(version::min_protocol_for(map.semantics), Relaxed);
        if map.members.contains_key(&self.identity.node) {
            self.cluster_mode.get_or_init(|| map.mode);
        }
        for peer in registry.peers.values() {
            if !map.members.contains_key(&peer.node) {
                if peer.is_member() {
                    peer.stop_sending();
                }
                peer.set_map_address(None);
            }
        }
        for (&node, member) in &map.members {
            if node == self.identity.node {
                continue;
            }
            let peer = registry.add(node, &self.limits);
            peer.set_map_address(Some(member.address.clone()));
            self.ensure_sender(&peer);
        }
        registry.remove_unused();
    }

    /// Starts the peer's send task if necessary. Returns whether the peer has a usable address.
    pub(super) fn ensure_sender(self: &Arc<Self>, peer: &Arc<Peer>) -> bool {
        peer.ensure_sender(|| {
            let task = dial::run(Arc::clone(self), Arc::clone(peer));
            self.handle.spawn(boxed(task)).abort_handle()
        })
    }

    /// Detects this node's address from the local end of a connection to an authenticated peer.
    pub(super) fn detect_address(&self, local: Option<SocketAddr>) {
        if self.own_address.learn(local) {
            self.gossip_version.fetch_add(1, Relaxed);
            let address = self.own_address.address().unwrap_or_default();
            tracing::info!(address, "detected this node's advertised address");
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.registry.lock().is_closed
    }

    /// Closes all connections, and prevents new ones.
    pub(super) fn close(&self) {
        self.peer_verifier.lock().take();
        let mut registry = self.registry.lock();
        registry.is_closed = true;
        for peer in std::mem::take(&mut registry.peers).into_values() {
            peer.stop();
        }
    }
}
