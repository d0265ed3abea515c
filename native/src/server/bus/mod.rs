//! The cluster bus, which carries replication traffic and Pub/Sub messages between nodes over TCP.
//!
//! Each node connects to every other node and sends on its own outgoing connection. Sending never blocks replication:
//! packets that cannot be sent are dropped and counted, which the protocol tolerates. Pub/Sub publishers are subject
//! to backpressure instead (see [`CongestedPeers`]).
//!
//! A peer must authenticate with the cluster [`Secret`] or a [`Tls`] certificate, or with both if both are configured.
//! With neither, the bus listens only on loopback addresses. A secret authenticates traffic but does not encrypt it;
//! TLS does both.

mod accept;
mod address;
mod admission;
mod dial;
mod discovery;
mod frame;
#[doc(hidden)]
pub mod fuzz;
mod gossip;
mod handshake;
mod own_address;
mod packets;
mod peer;
mod pubsub;
mod queue;
mod rejection;
mod secret;
mod shared;
#[cfg(test)]
mod tests;
mod tls;
mod unauthenticated;
mod version;

use std::net::{SocketAddr, TcpListener};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use std::{fmt, io};

use parking_lot::Mutex;
use tokio::net::TcpListener as AsyncTcpListener;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use trilith::{Error, ErrorKind, Result};
use trilith_cluster::ring::driver::Transport;
use trilith_cluster::ring::meta::ClusterMap;
use trilith_cluster::ring::mux::Packet;
use trilith_cluster::ring::{Mode, NodeId};
use trilith_redis::command::Task;
use trilith_store::sorted::sort_cold;

use crate::server::failure::Failure;

pub use address::{PORT_OFFSET, bus_address};
pub(crate) use address::{has_specific_host, strip_wildcard_host};
pub use admission::PeerVerifier;
pub(crate) use discovery::ProbeResult;
pub use peer::{Link, LinkState};
pub use pubsub::{CongestedPeers, Gap, PubSubMessage};
pub use rejection::Rejection;
pub use secret::Secret;
pub use shared::Limits;
pub use tls::Tls;
pub use version::PROTOCOL;

use crate::server::data_dir::saved_map::MapFile;
use crate::server::process::task::boxed;
use accept::DeliverFn;
use handshake::Identity;
use peer::Peer;
use rejection::LinkError;
use shared::Shared;

/// How long [`Bus::close`] waits for queued packets to be sent.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);

/// Configuration for a [`Bus`].
#[derive(Clone, Debug)]
pub struct BusConfig {
    /// The ID of this node.
    pub node: NodeId,
    /// The address to listen on. Port 0 selects a free port.
    pub listen: SocketAddr,
    /// The client address to advertise to peers, as `HOST:PORT`, so that they can reply before they have a cluster
    /// map. Peers expect the bus at that port plus [`PORT_OFFSET`].
    ///
    /// Derived from `listen` by default. If the host is a wildcard, as in `0.0.0.0:6379`, the node learns its host
    /// from its connections to peers.
    pub announce: Option<String>,
    /// The mode of the cluster that the node already belongs to, if any.
    pub cluster_mode: Option<Mode>,
    /// The shared secret that peers must prove they know.
    pub secret: Option<Secret>,
    /// The certificates for mutual TLS.
    pub tls: Option<Tls>,
    /// Persists the latest cluster map, so that the node can find its peers after a restart.
    pub map_file: Option<Arc<MapFile>>,
    /// Verifies the data directories of peers. Without one, all peers are admitted.
    pub peer_verifier: Option<Arc<dyn PeerVerifier>>,
    /// Timeouts and size limits.
    pub limits: Limits,
}

impl BusConfig {
    /// Creates a configuration with default limits, no secret and no TLS.
    pub fn new(node: NodeId, listen: SocketAddr) -> Self {
        Self {
            node,
            listen,
            announce: None,
            cluster_mode: None,
            secret: None,
            tls: None,
            map_file: None,
            peer_verifier: None,
            limits: Limits::default(),
        }
    }

    /// Rejects a non-loopback listen address unless a secret or TLS is configured.
    fn check(&self) -> Result<(), Failure> {
        let is_unauthenticated = self.secret.is_none() && self.tls.is_none();
        if !is_unauthenticated || self.listen.ip().to_canonical().is_loopback() {
            return Ok(());
        }
        Err(Failure::new(
            format!(
                "cannot expose the cluster bus on {} without a secret or a certificate: anyone who can reach it \
                 could modify all data",
                self.listen
            ),
            "give every node the same --secret-file (generate one with `openssl rand -hex 32`), or set \
             --bus-tls-cert, --bus-tls-key and --bus-tls-ca, or use --bind 127.0.0.1",
        ))
    }
}

/// A handle to the cluster bus. Clones share the same bus, which runs until it is [closed](Self::close).
#[derive(Clone)]
pub struct Bus(Arc<Inner>);

struct Inner {
    shared: Arc<Shared>,
    local_address: SocketAddr,
    map_file: Option<Arc<MapFile>>,
    listener: Mutex<ListenerState>,
}

enum ListenerState {
    /// The port is bound, but connections are not accepted yet.
    Bound(TcpListener),
    Started(JoinHandle<()>),
    Closed,
}

impl Bus {
    /// Binds the port. Connections are not accepted until [`start`](Self::start) is called.
    ///
    /// # Errors
    /// Fails if the port cannot be bound, or if the address is not loopback and neither a secret nor TLS is configured.
    ///
    /// # Panics
    /// Panics if called outside a tokio runtime.
    pub fn bind(config: BusConfig) -> Result<Self, Failure> {
        // Validate before binding the port.
        config.check()?;
        let listener = TcpListener::bind(config.listen);
        let listener = listener.map_err(|error| bind_error(&error, config.listen))?;
        Self::from_listener(listener, config)
    }

    /// Like [`bind`](Self::bind), but uses an existing listener.
    ///
    /// # Errors
    /// See [`bind`](Self::bind).
    ///
    /// # Panics
    /// Panics if called outside a tokio runtime.
    pub fn from_listener(listener: TcpListener, config: BusConfig) -> Result<Self, Failure> {
        config.check()?;
        let result = listener.set_nonblocking(true);
        result.map_err(|error| bind_error(&error, config.listen))?;
        let mut identity = Identity {
            node: config.node,
            announce: config.announce.unwrap_or_default(),
            secret: config.secret,
            tls: config.tls,
            protocol: PROTOCOL,
            oldest_protocol: version::OLDEST_PROTOCOL,
            has_lineage: config.peer_verifier.is_some(),
        };
        let local_address = listener.local_addr().unwrap_or(config.listen);
        if identity.announce.is_empty() {
            identity.announce = client_address(local_address).unwrap_or_default();
        }
        let handle = Handle::current();
        let shared = Shared::new(identity, config.limits, config.peer_verifier, handle);
        if let Some(mode) = config.cluster_mode {
            shared.cluster_mode.get_or_init(|| mode);
        }
        Ok(Self(Arc::new(Inner {
            shared: Arc::new(shared),
            local_address,
            map_file: config.map_file,
            listener: Mutex::new(ListenerState::Bound(listener)),
        })))
    }

    /// Starts accepting connections. Only the first call has any effect.
    ///
    /// `deliver` receives each peer's packets in order, in batches, and must not block. The next batch from that peer
    /// is delivered after the returned future completes.
    pub fn start<D>(&self, deliver: impl Fn(Vec<Packet>) -> D + Send + Sync + 'static)
    where
        D: Future<Output = ()> + Send + 'static,
    {
        let mut state = self.0.listener.lock();
        let ListenerState::Bound(listener) = &*state else {
            return;
        };
        let shared = &self.0.shared;
        let _runtime_guard = shared.handle.enter();
        match listener.try_clone().and_then(AsyncTcpListener::from_std) {
            Ok(listener) => {
                let deliver: DeliverFn = Arc::new(move |packets| Box::pin(deliver(packets)));
                let task = accept::listen(Arc::clone(shared), listener, deliver);
                *state = ListenerState::Started(shared.handle.spawn(boxed(task)));
            }
            Err(error) => tracing::error!(%error, "cannot listen on the cluster bus"),
        }
    }

    /// Registers callbacks for Pub/Sub messages from other nodes (`on_message`) and for notices of dropped messages
    /// (`on_gap`). Neither may block. Only the first call has any effect.
    pub fn set_pubsub_handlers(
        &self,
        on_message: impl Fn(PubSubMessage) + Send + Sync + 'static,
        on_gap: impl Fn(&Gap) + Send + Sync + 'static,
    ) {
        self.0.shared.message_handler.set(on_message, on_gap);
    }

    /// Queues a message of at most [`PubSubMessage::MAX_BYTES`] for the other members.
    pub fn publish(&self, published: &PubSubMessage) -> CongestedPeers {
        let mut peers = self.0.shared.peers();
        peers.retain(|peer| peer.is_member());
        CongestedPeers::push(published, peers)
    }

    /// The number of dropped Pub/Sub messages, counted once per destination node.
    pub fn dropped_messages(&self) -> u64 {
        let peers = self.0.shared.peers();
        peers.iter().map(|peer| peer.pubsub_queue.dropped()).sum()
    }

    /// The address that the bus is bound to.
    pub fn local_address(&self) -> SocketAddr {
        self.0.local_address
    }

    /// Connects to the node whose client address is `address` (`HOST:PORT`) and returns its ID. The address is
    /// remembered, so packets can then be sent to that node.
    ///
    /// # Errors
    /// `Invalid` if the address is malformed or either node rejects the other. `Failed` if the node is unreachable,
    /// which may be temporary.
    pub async fn meet(&self, address: &str) -> Result<NodeId> {
        match self.probe(address).await? {
            ProbeResult::Member(node, _) | ProbeResult::New(node) => Ok(node),
            ProbeResult::ThisNode => {
                let error = LinkError::rejected(Rejection::SameNodeId);
                self.0.shared.rejections.record(&address, &error);
                Err(connect_error(
                    ErrorKind::Invalid,
                    format!("{address}: {error}"),
                ))
            }
        }
    }

    /// Like [`meet`](Self::meet), but also reports whether the node belongs to a cluster.
    pub(crate) async fn probe(&self, address: &str) -> Result<ProbeResult> {
        let bus = bus_address(address)?;
        let shared = Arc::clone(&self.0.shared);
        let address = address.to_owned();
        // Spawned as a task, so that the caller need not be in a tokio runtime.
        let task = self.0.shared.handle.spawn(async move {
            let result = discovery::probe(&shared, &address).await;
            result.map_err(|error| {
                shared.rejections.record(&address, &error);
                let (kind, detail) = match error {
                    LinkError::Lost(_) | LinkError::AdmissionPending => (
                        ErrorKind::Failed,
                        format!("cannot reach {bus}, the cluster bus of {address}: {error}"),
                    ),
                    LinkError::Rejected(..) | LinkError::RejectedByPeer(_) => {
                        (ErrorKind::Invalid, format!("{address}: {error}"))
                    }
                };
                connect_error(kind, detail)
            })
        });
        let shutdown_error = |_| connect_error(ErrorKind::Closed, "the runtime is shutting down");
        task.await.map_err(shutdown_error)?
    }

    /// Starts monitoring for unreachable members. Their current addresses are requested from the nodes at `contacts`
    /// (each `HOST:PORT`), and members that stay unreachable are logged.
    pub fn start_discovery(&self, contacts: Vec<String>) {
        let task = discovery::run(Arc::clone(&self.0.shared), contacts);
        self.0.shared.handle.spawn(boxed(task));
    }

    /// The state of the link to each known peer.
    pub fn links(&self) -> Vec<Link> {
        let peers = self.0.shared.peers();
        peers.iter().map(|peer| peer.link()).collect()
    }

    /// How far this node's clock is ahead of the median of all members' clocks, in milliseconds. Unreachable members
    /// count as having no skew, as they do when a leader checks which nodes are eligible to lead.
    pub fn clock_ahead_ms(&self) -> i64 {
        let peers = self.0.shared.peers();
        let members = peers.iter().filter(|peer| peer.is_member());
        let ahead = members.map(|peer| peer.clock_ahead_ms().unwrap_or(0));
        let mut ahead: Vec<i64> = ahead.chain([0]).collect();
        sort_cold(&mut ahead, Ord::cmp);
        ahead[ahead.len() / 2].saturating_neg()
    }

    /// The number of rejected connections, by reason.
    pub fn rejections(&self) -> Vec<(Rejection, u64)> {
        self.0.shared.rejections.counts()
    }

    /// The number of packets dropped because the recipient's address was unknown.
    pub fn unroutable_packets(&self) -> u64 {
        self.0.shared.unroutable_packets.load(Relaxed)
    }

    /// Waits up to 500 ms for queued packets to be sent, then closes all connections and releases the port.
    pub async fn close(&self) {
        let shared = Arc::clone(&self.0.shared);
        let state = std::mem::replace(&mut *self.0.listener.lock(), ListenerState::Closed);
        let closing = self.0.shared.handle.spawn(boxed(async move {
            let drained = tokio::time::timeout(DRAIN_TIMEOUT, drain(&shared)).await;
            if drained.is_err() {
                tracing::debug!("closed the cluster bus with unsent packets");
            }
            if let ListenerState::Started(task) = state {
                task.abort();
                // The expected result is a cancellation error.
                let _aborted = task.await;
            }
            shared.close();
        }));
        // This fails only if the runtime has shut down, which has closed the bus too.
        let _result = closing.await;
    }
}

impl Transport for Bus {
    fn send(&self, packet: Packet) {
        let shared = &self.0.shared;
        let peer = shared.peer(packet.to);
        match peer.filter(|peer| shared.ensure_sender(peer)) {
            Some(peer) => packets::encode(packet, &mut |bytes| peer.queue.push(bytes)),
            None => {
                shared.unroutable_packets.fetch_add(1, Relaxed);
            }
        }
    }

    fn on_map_change(&self, map: &ClusterMap) {
        self.0.shared.update_members(map);
    }

    fn persist_map(&self, map: &ClusterMap) -> Pin<Box<dyn Task>> {
        match &self.0.map_file {
            Some(last_map) => Box::pin(Arc::clone(last_map).save(map.clone())),
            None => Box::pin(async {}),
        }
    }

    fn is_disconnected(&self, node: NodeId) -> bool {
        let peer = self.0.shared.peer(node);
        peer.is_some_and(|peer| peer.is_disconnected.load(Relaxed))
    }

    fn own_address(&self) -> Option<String> {
        self.0.shared.own_address.address()
    }

    fn semantics_of(&self, node: NodeId) -> u8 {
        let peer = self.0.shared.peer(node);
        version::semantics_of(peer.map_or(0, |peer| peer.protocol.load(Relaxed)))
    }

    fn oldest_semantics(&self) -> u8 {
        version::semantics_of(self.0.shared.oldest_protocol.load(Relaxed))
    }
}

impl fmt::Debug for Bus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bus")
            .field("identity", &self.0.shared.identity)
            .field("local", &self.0.local_address)
            .finish_non_exhaustive()
    }
}

/// Waits until nothing is queued for any connected peer.
async fn drain(shared: &Shared) {
    let has_queued = |peer: &Arc<Peer>| {
        peer.state() == LinkState::Connected
            && (peer.queue.bytes() > 0 || !peer.pubsub_queue.is_empty())
    };
    while shared.peers().iter().any(has_queued) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Derives the client address from the bus's listen address. Its host may be a wildcard.
fn client_address(local: SocketAddr) -> Option<String> {
    let port = local.port().checked_sub(PORT_OFFSET)?;
    (port > 0).then(|| SocketAddr::new(local.ip(), port).to_string())
}

fn connect_error(kind: ErrorKind, detail: impl Into<String>) -> Error {
    Error::new(kind, "connecting to a node", detail)
}

fn bind_error(error: &io::Error, listen: SocketAddr) -> Failure {
    if error.kind() != io::ErrorKind::AddrInUse {
        return Failure::from_bind(error, listen, "--port", "--bind");
    }
    let (port, ip) = (listen.port(), listen.ip());
    Failure::new(
        format!(
            "cluster bus port {port} on {ip} (client port + {PORT_OFFSET}) is in use by another program"
        ),
        "stop that program, or choose another client port with --port, or another address with --bind",
    )
}
