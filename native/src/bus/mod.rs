//! The bus between nodes: it carries the ring's packets over TCP.
//!
//! Each node connects to each other one and sends on the connection that it has made. Packets that cannot be sent are
//! dropped and counted: the ring tolerates loss. Publishers of messages wait instead (`published`).
//!
//! The bus must never block the ring, and never believe a peer that has not shown
//! that it is a node: by the cluster's secret, by a certificate, or, where a node has both, by both. Without either it
//! listens on loopback addresses only. A secret seals what the bus carries and does not hide it; TLS hides it.

mod accept;
mod address;
mod dial;
mod frame;
#[doc(hidden)]
pub mod fuzz;
mod handshake;
mod news;
mod own;
mod packets;
mod peer;
mod published;
mod queue;
mod refusal;
mod secret;
mod seek;
mod shared;
mod strangers;
#[cfg(test)]
mod tests;
mod tls;
mod version;

use std::fmt;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use trilith::command::Task;
use trilith::ring::NodeId;
use trilith::ring::driver::Transport;
use trilith::ring::meta::Map;
use trilith::ring::node::Packet;
use trilith::{Error, ErrorKind, Result};

use crate::server::Failure;

pub use address::{PORT_OFFSET, bus_address};
pub(crate) use address::{names_host, without_any};
pub use peer::{Link, LinkState};
pub use published::{Backlog, Gap, Published};
pub use refusal::Refusal;
pub use secret::Secret;
pub(crate) use seek::Found;
pub use shared::Limits;
pub use tls::Tls;
pub use version::PROTOCOL;

use crate::last_map::LastMap;
use accept::Deliver;
use handshake::Identity;
use peer::Peer;
use refusal::Broken;
use shared::Shared;

/// How long a bus that closes waits for what is queued to leave.
const LEAVE: Duration = Duration::from_millis(500);

/// How a bus is made.
#[derive(Clone, Debug)]
pub struct BusConfig {
    /// This node.
    pub node: NodeId,
    /// Where to listen; port 0 takes any that is free.
    pub listen: SocketAddr,
    /// Where clients reach this node, HOST:PORT; its bus should be ten thousand ports above. Other nodes are told, so
    /// that they can answer before a map tells them. Without it they are told of where this one listens. Where that is
    /// every address, or the host here is (`0.0.0.0:6379`), the node learns its host from its connections with others.
    pub announce: Option<String>,
    /// Whether the node belongs to a cluster already.
    pub is_member: bool,
    /// What all nodes of the cluster know.
    pub secret: Option<Secret>,
    /// What all nodes of the cluster can show.
    pub tls: Option<Tls>,
    /// Where the newest map is kept, so that the members can be found after a restart.
    pub last_map: Option<Arc<LastMap>>,
    /// Times and bounds.
    pub limits: Limits,
}

impl BusConfig {
    /// A bus without a secret and without certificates, with the usual limits.
    pub fn new(node: NodeId, listen: SocketAddr) -> Self {
        Self {
            node,
            listen,
            announce: None,
            is_member: false,
            secret: None,
            tls: None,
            last_map: None,
            limits: Limits::default(),
        }
    }

    /// Refuses to be open to other machines without anything that they would have to know or show.
    fn check(&self) -> Result<(), Failure> {
        let is_open = self.secret.is_none() && self.tls.is_none();
        if !is_open || self.listen.ip().to_canonical().is_loopback() {
            return Ok(());
        }
        Err(Failure::new(
            format!(
                "The bus between nodes may not listen on {} without a secret or a certificate: anyone that reaches it \
                 could change everything.",
                self.listen
            ),
            "Give every node the same secret with --secret-file FILE (make one: openssl rand -hex 32), or \
             certificates with --bus-tls-cert, --bus-tls-key and --bus-tls-ca, or listen on 127.0.0.1",
        ))
    }
}

/// The bus. Clones share it; it works until it is [closed](Self::close).
#[derive(Clone)]
pub struct Bus(Arc<Inner>);

struct Inner {
    shared: Arc<Shared>,
    local: SocketAddr,
    last_map: Option<Arc<LastMap>>,
    listening: Mutex<Listening>,
}

enum Listening {
    /// No connection is accepted yet.
    Bound(TcpListener),
    Started(JoinHandle<()>),
    Closed,
}

impl Bus {
    /// Takes the port. No connection is accepted before [`start`](Self::start).
    ///
    /// # Errors
    ///
    /// The port cannot be had, or is open to other machines and there is neither a secret nor a certificate.
    ///
    /// # Panics
    ///
    /// If it is not called within a tokio runtime.
    pub fn bind(config: BusConfig) -> Result<Self, Failure> {
        // Before the port is taken.
        config.check()?;
        let listener = TcpListener::bind(config.listen);
        let listener = listener.map_err(|error| of_bind(&error, config.listen))?;
        Self::on(listener, config)
    }

    /// As [`bind`](Self::bind), on a port that is taken already.
    ///
    /// # Errors
    ///
    /// As [`bind`](Self::bind).
    ///
    /// # Panics
    ///
    /// As [`bind`](Self::bind).
    pub fn on(listener: TcpListener, config: BusConfig) -> Result<Self, Failure> {
        config.check()?;
        let taken = listener.set_nonblocking(true);
        taken.map_err(|error| of_bind(&error, config.listen))?;
        let mut identity = Identity {
            node: config.node,
            announce: config.announce.unwrap_or_default(),
            secret: config.secret,
            tls: config.tls,
            protocol: PROTOCOL,
            oldest_protocol: version::OLDEST_PROTOCOL,
        };
        let local = listener.local_addr().unwrap_or(config.listen);
        if identity.announce.is_empty() {
            identity.announce = own_address(local).unwrap_or_default();
        }
        let shared = Shared::new(identity, config.limits, Handle::current());
        shared.is_member.store(config.is_member, Relaxed);
        Ok(Self(Arc::new(Inner {
            shared: Arc::new(shared),
            local,
            last_map: config.last_map,
            listening: Mutex::new(Listening::Bound(listener)),
        })))
    }

    /// Receives from other nodes from now on. `deliver` gets their packets, in the order in which each has sent them
    /// and as many as have come at once, and must not block; a node's next ones wait for the future. Only the first
    /// call counts.
    pub fn start<D>(&self, deliver: impl Fn(Vec<Packet>) -> D + Send + Sync + 'static)
    where
        D: Future<Output = ()> + Send + 'static,
    {
        let mut listening = self.0.listening.lock();
        let Listening::Bound(listener) = &*listening else {
            return;
        };
        let shared = &self.0.shared;
        let _within = shared.handle.enter();
        let listener = listener
            .try_clone()
            .and_then(tokio::net::TcpListener::from_std);
        match listener {
            Ok(listener) => {
                let deliver: Deliver = Arc::new(move |packets| Box::pin(deliver(packets)));
                let task = accept::listen(Arc::clone(shared), listener, deliver);
                *listening = Listening::Started(shared.handle.spawn(task));
            }
            Err(error) => tracing::error!(%error, "the bus cannot hear other nodes"),
        }
    }

    /// Passes what clients of other nodes publish to `on_message`, and reports to `on_gap` where some of that was
    /// dropped. Only the first call counts, and neither may block.
    pub fn on_published(
        &self,
        on_message: impl Fn(Published) + Send + Sync + 'static,
        on_gap: impl Fn(&Gap) + Send + Sync + 'static,
    ) {
        self.0.shared.listener.set(on_message, on_gap);
    }

    /// Queues a message of at most [`Published::MAX_BYTES`] for the other members.
    pub fn publish(&self, published: &Published) -> Backlog {
        let mut peers = self.0.shared.peers();
        peers.retain(|peer| peer.is_member());
        Backlog::push(published, peers)
    }

    /// Messages that were dropped on the way to a member, counted once for each.
    pub fn dropped_messages(&self) -> u64 {
        let peers = self.0.shared.peers();
        peers.iter().map(|peer| peer.published.dropped()).sum()
    }

    /// Where it listens, with the port that the system has given.
    pub fn local_address(&self) -> SocketAddr {
        self.0.local
    }

    /// Finds out which node's clients' address this is, HOST:PORT, and remembers it: from then on packets can be sent
    /// to it.
    ///
    /// # Errors
    ///
    /// `Invalid` if the address is none, or one of the two nodes refuses the other; `Failed` if it cannot be
    /// reached, which may pass.
    pub async fn meet(&self, address: &str) -> Result<NodeId> {
        match self.look_at(address).await? {
            Found::Member(node) | Found::New(node) => Ok(node),
            Found::Itself => {
                let broken = Broken::refused(Refusal::Itself);
                self.0.shared.refusals.note(&address, &broken);
                let detail = format!("{address}: {broken}");
                Err(Error::new(ErrorKind::Invalid, "meeting a node", detail))
            }
        }
    }

    /// As [`meet`](Self::meet), and says whether the node belongs to a cluster.
    pub(crate) async fn look_at(&self, address: &str) -> Result<Found> {
        bus_address(address)?;
        let shared = Arc::clone(&self.0.shared);
        let address = address.to_owned();
        // As a task, so that the caller needs no tokio.
        let task = self.0.shared.handle.spawn(async move {
            let met = seek::introduce(&shared, &address).await;
            met.map_err(|broken| {
                shared.refusals.note(&address, &broken);
                let kind = match broken {
                    Broken::Lost(_) => ErrorKind::Failed,
                    Broken::Refused(..) | Broken::RefusedBy(_) => ErrorKind::Invalid,
                };
                Error::new(kind, "meeting a node", format!("{address}: {broken}"))
            })
        });
        let ended = |_| {
            Error::new(
                ErrorKind::Closed,
                "meeting a node",
                "the runtime is closing",
            )
        };
        task.await.map_err(ended)?
    }

    /// Looks after members that cannot be reached, from now on: nodes at `contacts`, HOST:PORT each, are asked where
    /// they are, and the log tells of those that are not found.
    pub fn seek(&self, contacts: Vec<String>) {
        let shared = Arc::clone(&self.0.shared);
        self.0.shared.handle.spawn(seek::keep(shared, contacts));
    }

    /// The ways to all nodes that it knows.
    pub fn links(&self) -> Vec<Link> {
        let peers = self.0.shared.peers();
        peers.iter().map(|peer| peer.link()).collect()
    }

    /// How far this node's clock is ahead of the median of all members' clocks, in milliseconds. Those that are not
    /// heard count as if they agreed, as they do where a range's leader checks which nodes may lead it.
    pub fn clock_ahead_ms(&self) -> i64 {
        let peers = self.0.shared.peers();
        let members = peers.iter().filter(|peer| peer.is_member());
        let ahead = members.map(|peer| peer.clock_ahead_ms().unwrap_or(0));
        let mut ahead: Vec<i64> = ahead.chain([0]).collect();
        ahead.sort_unstable();
        ahead[ahead.len() / 2].saturating_neg()
    }

    /// How often connections were refused, by reason.
    pub fn refusals(&self) -> Vec<(Refusal, u64)> {
        self.0.shared.refusals.counts()
    }

    /// Packets that were dropped because their receiver's address is not known.
    pub fn unaddressed(&self) -> u64 {
        self.0.shared.unaddressed.load(Relaxed)
    }

    /// Lets what is queued leave, for half a second at most, then ends all connections and gives the port back.
    pub async fn close(&self) {
        let shared = Arc::clone(&self.0.shared);
        let listening = std::mem::replace(&mut *self.0.listening.lock(), Listening::Closed);
        let closing = self.0.shared.handle.spawn(async move {
            let late = tokio::time::timeout(LEAVE, leave(&shared)).await.is_err();
            if late {
                tracing::debug!("some packets did not leave before the bus was closed");
            }
            if let Listening::Started(task) = listening {
                task.abort();
                // It was aborted: that is its end.
                let _aborted = task.await;
            }
            shared.close();
        });
        // It fails only when the runtime is gone, and the bus with it.
        let _gone = closing.await;
    }
}

impl Transport for Bus {
    fn send(&self, packet: Packet) {
        let shared = &self.0.shared;
        let peer = shared.peer(packet.to);
        match peer.filter(|peer| shared.keep_sending(peer)) {
            Some(peer) => packets::encode(packet, &mut |bytes| peer.queue.push(bytes)),
            None => {
                shared.unaddressed.fetch_add(1, Relaxed);
            }
        }
    }

    fn learn(&self, map: &Map) {
        self.0.shared.learn(map);
    }

    fn keep(&self, map: &Map) -> Pin<Box<dyn Task>> {
        match &self.0.last_map {
            Some(last_map) => Box::pin(Arc::clone(last_map).keep(map.clone())),
            None => Box::pin(async {}),
        }
    }

    fn is_cut(&self, node: NodeId) -> bool {
        self.0
            .shared
            .peer(node)
            .is_some_and(|peer| peer.is_cut.load(Relaxed))
    }

    fn own_address(&self) -> Option<String> {
        self.0.shared.own.address()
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
            .field("local", &self.0.local)
            .finish_non_exhaustive()
    }
}

/// Ready when nothing is queued for nodes that are connected.
async fn leave(shared: &Shared) {
    let waits = |peer: &Arc<Peer>| {
        peer.state() == LinkState::Connected
            && (peer.queue.bytes() > 0 || !peer.published.is_empty())
    };
    while shared.peers().iter().any(waits) {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// The clients' address that goes with where a bus listens; its host may stand for every address.
fn own_address(local: SocketAddr) -> Option<String> {
    let port = local
        .port()
        .checked_sub(PORT_OFFSET)
        .filter(|port| *port > 0)?;
    Some(SocketAddr::new(local.ip(), port).to_string())
}

fn of_bind(error: &io::Error, listen: SocketAddr) -> Failure {
    if error.kind() != io::ErrorKind::AddrInUse {
        return Failure::of_bind(error, listen, "--port", "--bind");
    }
    Failure::new(
        format!(
            "The bus between nodes needs port {} on {}, {PORT_OFFSET} above the clients' port, and another program \
             uses it.",
            listen.port(),
            listen.ip()
        ),
        "Stop that program, or choose another port for clients with --port",
    )
}
