//! What the tasks of one bus share: its identity, its limits, and the nodes that it knows.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use trilith::ring::meta::ClusterMap;
use trilith::ring::{Mode, NodeId};
use trilith::sorted::SortedMap;

use super::admission::{self, Gatekeeper};
use super::dial;
use super::handshake::{Identity, Session};
use super::own::Own;
use super::peer::Peer;
use super::published::Listener;
use super::refusal::{Broken, Refusals};
use super::version;
use crate::stream::Stream;
use crate::task::boxed;

/// Nodes that are no members and are remembered, at most.
const STRANGERS_MOST: usize = 1024;

/// Timeouts and size limits of the cluster bus.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The handshake timeout.
    pub handshake: Duration,
    /// How long a connection may receive nothing before it is closed.
    pub silence: Duration,
    /// The heartbeat interval.
    pub alive: Duration,
    /// How long a connection to a non-member may be unused before it is closed.
    pub idle: Duration,
    /// The initial reconnect backoff. Jitter shortens each delay by up to half.
    pub backoff_least: Duration,
    /// The maximum reconnect backoff.
    pub backoff_most: Duration,
    /// The size limit of the send queue for each peer, which large packets have once more for themselves. The oldest
    /// packets are dropped to stay within it.
    pub queue_bytes: usize,
    /// How long publishers wait for a peer that acknowledges no Pub/Sub messages.
    pub stall_timeout: Duration,
    /// The maximum number of connections that have not authenticated yet.
    pub unauthenticated: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            handshake: Duration::from_secs(5),
            silence: Duration::from_secs(15),
            alive: Duration::from_secs(5),
            idle: Duration::from_secs(60),
            backoff_least: Duration::from_millis(50),
            backoff_most: Duration::from_secs(2),
            queue_bytes: 32 << 20,
            stall_timeout: Duration::from_secs(3),
            unauthenticated: 64,
        }
    }
}

/// See the module.
pub(super) struct Shared {
    pub(super) identity: Identity,
    /// Where this node is reached.
    pub(super) own: Own,
    /// The mode of this node's cluster, once it belongs to one.
    pub(super) member_of: OnceLock<Mode>,
    /// Grows with what is known of where members are.
    pub(super) news_version: AtomicU64,
    /// The oldest version of the protocol that the cluster's map admits.
    pub(super) oldest_protocol: AtomicU16,
    pub(super) limits: Limits,
    pub(super) refusals: Refusals,
    /// Packets for nodes whose address is not known.
    pub(super) unaddressed: AtomicU64,
    /// Hears what clients of other nodes publish.
    pub(super) listener: Listener,
    pub(super) handle: Handle,
    /// Dropped when the bus is closed, because it holds the driver.
    gatekeeper: Mutex<Option<Arc<dyn Gatekeeper>>>,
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

    fn sweep(&mut self) {
        self.peers.retain(|_, peer| peer.is_wanted());
    }
}

impl Shared {
    pub(super) fn new(
        identity: Identity,
        limits: Limits,
        gatekeeper: Option<Arc<dyn Gatekeeper>>,
        handle: Handle,
    ) -> Self {
        Self {
            own: Own::new(&identity.announce),
            member_of: OnceLock::new(),
            news_version: AtomicU64::new(1),
            oldest_protocol: AtomicU16::new(identity.oldest_protocol),
            identity,
            limits,
            refusals: Refusals::default(),
            unaddressed: AtomicU64::new(0),
            listener: Listener::default(),
            handle,
            gatekeeper: Mutex::new(gatekeeper),
            registry: Mutex::default(),
        }
    }

    /// What this node says of itself now, on a connection that has this address at its end.
    pub(super) fn identity_at(&self, local: Option<SocketAddr>) -> Identity {
        Identity {
            announce: self.own.told(local),
            oldest_protocol: self.oldest_protocol.load(Relaxed),
            ..self.identity.clone()
        }
    }

    /// Has both sides judge each other, if their handshake calls for it.
    pub(super) async fn admit(&self, stream: &mut Stream, session: &Session) -> Result<(), Broken> {
        if !session.needs_admission {
            return Ok(());
        }
        let gatekeeper = self.gatekeeper.lock().clone().ok_or_else(Broken::closed)?;
        admission::exchange(stream, session, &*gatekeeper).await
    }

    /// Ends a connection whose version the cluster has stopped admitting since the handshake.
    pub(super) fn check_protocol(&self, protocol: u16) -> Result<(), Broken> {
        version::check(protocol, self.oldest_protocol.load(Relaxed))
    }

    /// A node that is known.
    pub(super) fn peer(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.registry.lock().peers.get(&node).cloned()
    }

    /// All nodes that are known.
    pub(super) fn peers(&self) -> Vec<Arc<Peer>> {
        self.registry.lock().peers.values().cloned().collect()
    }

    /// A node that has just been heard of; `None` if there are too many of the kind, or the bus is closed. `with`
    /// says what is known of it, so that it is not forgotten at once.
    pub(super) fn acquaint<T>(
        &self,
        node: NodeId,
        with: impl FnOnce(&Peer) -> T,
    ) -> Option<(Arc<Peer>, T)> {
        let mut registry = self.registry.lock();
        if !registry.peers.contains_key(&node) {
            registry.sweep();
            let strangers = registry.peers.values().filter(|peer| !peer.is_member());
            if strangers.count() >= STRANGERS_MOST {
                return None;
            }
        }
        if registry.is_closed {
            return None;
        }
        let peer = registry.add(node, &self.limits);
        let known = with(&peer);
        Some((peer, known))
    }

    /// Records the members and drops those that are none any more.
    pub(super) fn learn(self: &Arc<Self>, map: &ClusterMap) {
        let mut registry = self.registry.lock();
        if registry.is_closed {
            return;
        }
        self.oldest_protocol
            .fetch_max(version::oldest_with(map.semantics), Relaxed);
        if map.members.contains_key(&self.identity.node) {
            self.member_of.get_or_init(|| map.mode);
        }
        for peer in registry.peers.values() {
            if !map.members.contains_key(&peer.node) {
                if peer.is_member() {
                    peer.stop_sending();
                }
                peer.set_mapped(None);
            }
        }
        for (&node, member) in &map.members {
            if node == self.identity.node {
                continue;
            }
            let peer = registry.add(node, &self.limits);
            peer.set_mapped(Some(member.address.clone()));
            self.keep_sending(&peer);
        }
        registry.sweep();
    }

    /// Starts to send a node's packets. Returns whether there is an address to send them to.
    pub(super) fn keep_sending(self: &Arc<Self>, peer: &Arc<Peer>) -> bool {
        peer.keep_sending(|| {
            let task = dial::keep(Arc::clone(self), Arc::clone(peer));
            self.handle.spawn(boxed(task)).abort_handle()
        })
    }

    /// Learns this node's address from its end of a connection with an authenticated node.
    pub(super) fn learn_address(&self, local: Option<SocketAddr>) {
        if self.own.learn(local) {
            self.news_version.fetch_add(1, Relaxed);
            let address = self.own.address().unwrap_or_default();
            tracing::info!(address, "detected this node's advertised address");
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.registry.lock().is_closed
    }

    /// Ends all connections; no new ones are made.
    pub(super) fn close(&self) {
        self.gatekeeper.lock().take();
        let mut registry = self.registry.lock();
        registry.is_closed = true;
        for peer in std::mem::take(&mut registry.peers).into_values() {
            peer.stop();
        }
    }
}
