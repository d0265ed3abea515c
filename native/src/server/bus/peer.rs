//! The state of one peer: its candidate addresses, send queues and counters.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::task::AbortHandle;
use trilith_cluster::ring::NodeId;

use super::address::has_specific_host;
use super::dial::entropy;
use super::gossip::AddressRecord;
use super::pubsub::{DeliveryCursor, Outgoing};
use super::queue::Queue;
use super::shared::Limits;

/// The number of recent clock offsets to keep. Each is understated by its heartbeat's transit time.
const MAX_CLOCK_SAMPLES: usize = 4;

/// The state and traffic counters of the link to a peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Link {
    /// The ID of the peer.
    pub node: NodeId,
    /// The peer's client address, or an empty string if it is unknown.
    pub address: String,
    /// The state of the outgoing connection.
    pub state: LinkState,
    /// Bytes sent to the peer since this node started or first learned of it.
    pub sent_bytes: u64,
    /// Bytes received on connections that the peer opened.
    pub received_bytes: u64,
    /// Packets dropped because the queue was full or there was no connection.
    pub dropped: u64,
    /// Bytes queued for sending.
    pub queued_bytes: u64,
    /// The age of the outgoing connection in milliseconds, or 0 if there is none.
    pub connected_for_ms: u64,
}

/// The state of the outgoing connection to a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LinkState {
    /// No connection is needed, because there is nothing to send.
    #[default]
    Idle,
    /// A connection attempt is in progress.
    Connecting,
    /// The connection is established.
    Connected,
    /// The connection failed or was lost, and will be retried after a backoff.
    Waiting,
}

impl LinkState {
    /// The stable lowercase name of the state.
    pub fn name(self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::Connecting => "connecting",
            Self::Connected => "connected",
            Self::Waiting => "waiting",
        }
    }
}

/// A peer's candidate client addresses, by source.
#[derive(Clone, Debug, Default)]
struct Addresses {
    /// The address from gossip, with its version.
    gossiped: Option<(u64, String)>,
    /// The address that the peer announced in its last handshake.
    announced: Option<String>,
    /// The address in the cluster map; `None` if the peer is not a member.
    map: Option<String>,
    /// The address at which a probe found the peer.
    probed: Option<String>,
}

impl Addresses {
    /// The addresses with a specific host, in order of preference.
    fn usable(&self) -> impl Iterator<Item = &String> {
        let gossiped = self.gossiped.as_ref().map(|(_, address)| address);
        let others = [&self.announced, &self.map, &self.probed];
        let all = gossiped.into_iter().chain(others.into_iter().flatten());
        all.filter(|address| has_specific_host(address))
    }
}

#[derive(Debug, Default)]
struct PeerState {
    addresses: Addresses,
    state: LinkState,
    connected_since: Option<Instant>,
    /// The offsets of the peer's clock from this node's at its latest heartbeats, newest first. Positive if it is ahead.
    clock_offsets_ms: VecDeque<i64>,
    /// The task that runs the outbound connection.
    send_task: Option<AbortHandle>,
    /// Dropping this stops the task that reads the peer's latest inbound connection.
    receive_guard: Option<oneshot::Sender<()>>,
}

/// Another node, as seen by the cluster bus. Shared by the tasks of its inbound and outbound connections.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) node: NodeId,
    pub(super) queue: Queue,
    /// The outgoing Pub/Sub messages, which are queued separately from the ring's packets.
    pub(super) pubsub_queue: Outgoing,
    /// The position of the next Pub/Sub message to deliver from this peer.
    pub(super) cursor: DeliveryCursor,
    pub(super) sent_bytes: AtomicU64,
    pub(super) received_bytes: AtomicU64,
    /// Notified when the peer connects to this node, which ends the reconnect backoff.
    pub(super) retry_now: Notify,
    /// Notified when the peer's addresses change while it is disconnected.
    pub(super) address_changed: Notify,
    /// Whether the last outbound connection was lost or could not be established.
    pub(super) is_disconnected: AtomicBool,
    /// The newest protocol version negotiated with the peer; 0 before the first handshake.
    pub(super) protocol: AtomicU16,
    inner: Mutex<PeerState>,
}

impl Peer {
    pub(super) fn new(node: NodeId, limits: &Limits) -> Arc<Self> {
        Arc::new(Self {
            node,
            queue: Queue::new(limits.queue_bytes),
            pubsub_queue: Outgoing::new(entropy(), limits.stall_timeout),
            cursor: DeliveryCursor::default(),
            sent_bytes: AtomicU64::new(0),
            received_bytes: AtomicU64::new(0),
            retry_now: Notify::new(),
            address_changed: Notify::new(),
            is_disconnected: AtomicBool::new(false),
            protocol: AtomicU16::new(0),
            inner: Mutex::default(),
        })
    }

    /// The distinct addresses to try, in order of preference.
    pub(super) fn addresses(&self) -> Vec<String> {
        let inner = self.inner.lock();
        let mut all: Vec<String> = Vec::new();
        for address in inner.addresses.usable() {
            if !all.contains(address) {
                all.push(address.clone());
            }
        }
        all
    }

    /// Sets the peer's address from the cluster map; `None` if it is not a member. Only members are retained without a
    /// connection.
    pub(super) fn set_map_address(&self, address: Option<String>) {
        let mut inner = self.inner.lock();
        if address.is_none() {
            inner.addresses.probed = None;
        }
        inner.addresses.map = address;
    }

    pub(super) fn set_probed_address(&self, address: String) {
        self.change_address(|addresses| addresses.probed = Some(address));
    }

    /// Records the address that the peer announced in a handshake.
    pub(super) fn set_announced_address(&self, address: &str) {
        if !address.is_empty() {
            self.change_address(|addresses| addresses.announced = Some(address.to_owned()));
        }
    }

    /// Records an address from gossip. Returns false if its version is not newer than the stored one.
    pub(super) fn update_record(&self, record: &AddressRecord) -> bool {
        let known = self.inner.lock().addresses.gossiped.clone();
        if known.is_some_and(|(version, _)| version >= record.version) {
            return false;
        }
        let gossiped = (record.version, record.address.clone());
        self.change_address(|addresses| addresses.gossiped = Some(gossiped));
        true
    }

    /// The peer's latest address record, for gossiping to other nodes.
    pub(super) fn address_record(&self) -> Option<AddressRecord> {
        let gossiped = self.inner.lock().addresses.gossiped.clone();
        gossiped.map(|(version, address)| AddressRecord {
            node: self.node,
            version,
            address,
        })
    }

    /// Updates the addresses. If they changed and the peer is disconnected, triggers an immediate reconnect.
    fn change_address(&self, change: impl FnOnce(&mut Addresses)) {
        let mut inner = self.inner.lock();
        let before = inner.addresses.usable().next().cloned();
        let known: Vec<String> = inner.addresses.usable().cloned().collect();
        change(&mut inner.addresses);
        let is_new = |address: &String| !known.contains(address);
        let has_moved = inner.addresses.usable().any(is_new)
            || inner.addresses.usable().next() != before.as_ref();
        let is_disconnected = inner.state != LinkState::Connected;
        drop(inner);
        if has_moved && is_disconnected {
            self.address_changed.notify_one();
        }
    }

    pub(super) fn is_member(&self) -> bool {
        self.inner.lock().addresses.map.is_some()
    }

    /// Whether the peer is a member, has been probed, or has a connection.
    pub(super) fn is_needed(&self) -> bool {
        let inner = self.inner.lock();
        let inbound = inner.receive_guard.as_ref();
        inner.addresses.map.is_some()
            || inner.addresses.probed.is_some()
            || is_running(&inner.send_task)
            || inbound.is_some_and(|guard| !guard.is_closed())
    }

    /// Calls `start` to spawn the send task, unless it is running. Returns whether the peer has a usable address.
    pub(super) fn ensure_sender(&self, start: impl FnOnce() -> AbortHandle) -> bool {
        let mut inner = self.inner.lock();
        if inner.addresses.usable().next().is_none() {
            return false;
        }
        if !is_running(&inner.send_task) {
            inner.send_task = Some(start());
        }
        true
    }

    /// Drops queued packets and messages that became stale while there was no connection.
    pub(super) fn drop_stale(&self) {
        self.queue.drop_stale();
        self.pubsub_queue.drop_stale();
    }

    /// Closes the outbound connection, and clears the queues.
    pub(super) fn stop_sending(&self) {
        let task = self.inner.lock().send_task.take();
        if let Some(task) = task {
            task.abort();
        }
        self.queue.clear();
        self.pubsub_queue.clear();
        self.set_state(LinkState::Idle);
    }

    /// Registers a new inbound connection, which closes the previous one. The result resolves when this one must close too.
    pub(super) fn register_inbound(&self, address: &str) -> oneshot::Receiver<()> {
        let (guard, closed) = oneshot::channel();
        self.set_announced_address(address);
        self.inner.lock().receive_guard = Some(guard);
        self.retry_now.notify_one();
        closed
    }

    /// Closes both connections to the peer.
    pub(super) fn stop(&self) {
        self.stop_sending();
        self.inner.lock().receive_guard = None;
    }

    pub(super) fn set_state(&self, state: LinkState) {
        let mut inner = self.inner.lock();
        inner.state = state;
        inner.connected_since = (state == LinkState::Connected).then(Instant::now);
    }

    /// Records a clock offset from a heartbeat: how far the peer's clock is ahead, minus the transit time.
    pub(super) fn record_clock_offset(&self, ahead_ms: i64) {
        let offsets = &mut self.inner.lock().clock_offsets_ms;
        offsets.truncate(MAX_CLOCK_SAMPLES - 1);
        offsets.push_front(ahead_ms);
    }

    /// How far the peer's clock is ahead of this node's, by the fastest recent heartbeat. `None` without a connection.
    pub(super) fn clock_ahead_ms(&self) -> Option<i64> {
        let inner = self.inner.lock();
        let offset = inner.clock_offsets_ms.iter().copied().max();
        offset.filter(|_| inner.state == LinkState::Connected)
    }

    pub(super) fn state(&self) -> LinkState {
        self.inner.lock().state
    }

    pub(super) fn link(&self) -> Link {
        let inner = self.inner.lock();
        let known = &inner.addresses;
        let sources = [&known.map, &known.announced, &known.probed];
        let address = sources.into_iter().flatten().next();
        let since = inner.connected_since;
        Link {
            node: self.node,
            address: address.cloned().unwrap_or_default(),
            state: inner.state,
            sent_bytes: self.sent_bytes.load(Relaxed),
            received_bytes: self.received_bytes.load(Relaxed),
            dropped: self.queue.dropped(),
            queued_bytes: self.queue.bytes(),
            connected_for_ms: since.map_or(0, |since| since.elapsed().as_millis() as u64),
        }
    }
}

fn is_running(task: &Option<AbortHandle>) -> bool {
    task.as_ref().is_some_and(|task| !task.is_finished())
}
