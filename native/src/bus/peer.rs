//! Another node: where it may be reached, what waits for it, and what was counted.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::task::AbortHandle;
use trilith::ring::NodeId;

use super::address::names_host;
use super::dial::entropy;
use super::news::Place;
use super::published::{Expected, Outgoing};
use super::queue::Queue;
use super::shared::Limits;

/// Signs of life whose time is remembered: each comes late by what it took.
const CLOCKS_KEPT: usize = 4;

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

/// Where a node may be reached, by the source that says so. All are addresses for clients.
#[derive(Clone, Debug, Default)]
struct Addresses {
    /// By the node itself, as others have passed it on; with its stamp.
    passed_on: Option<(u64, String)>,
    /// By the node itself, when it last connected.
    told: Option<String>,
    /// By the map; a node without one is no member.
    map: Option<String>,
    /// By the request to meet it there.
    met: Option<String>,
}

impl Addresses {
    /// Those that lead somewhere, the best first.
    fn usable(&self) -> impl Iterator<Item = &String> {
        let passed_on = self.passed_on.as_ref().map(|(_, address)| address);
        let others = [&self.told, &self.map, &self.met];
        let all = passed_on.into_iter().chain(others.into_iter().flatten());
        all.filter(|address| names_host(address))
    }
}

#[derive(Debug, Default)]
struct Changing {
    addresses: Addresses,
    state: LinkState,
    connected_since: Option<Instant>,
    /// How far its clock was ahead of this node's when its last signs of life came, in milliseconds.
    clocks_ms: VecDeque<i64>,
    /// The task that connects to it and sends.
    sending: Option<AbortHandle>,
    /// Dropped, it ends the task that hears the connection which the node made last.
    hearing: Option<oneshot::Sender<()>>,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) node: NodeId,
    pub(super) queue: Queue,
    /// What clients have published, beside the ring's packets.
    pub(super) published: Outgoing,
    /// How far the messages of its clients have been delivered here.
    pub(super) expected: Expected,
    pub(super) sent_bytes: AtomicU64,
    pub(super) received_bytes: AtomicU64,
    /// It has just been heard, so that another attempt to connect need not wait.
    pub(super) nudge: Notify,
    /// It may be somewhere else than where it is being looked for.
    pub(super) moved: Notify,
    /// Whether the last connection has broken, or could not be made.
    pub(super) is_cut: AtomicBool,
    /// The newest version of the protocol that it has spoken; 0 before the first handshake.
    pub(super) protocol: AtomicU16,
    changing: Mutex<Changing>,
}

impl Peer {
    pub(super) fn new(node: NodeId, limits: &Limits) -> Arc<Self> {
        Arc::new(Self {
            node,
            queue: Queue::new(limits.queue_bytes),
            published: Outgoing::new(entropy(), limits.stall_timeout),
            expected: Expected::default(),
            sent_bytes: AtomicU64::new(0),
            received_bytes: AtomicU64::new(0),
            nudge: Notify::new(),
            moved: Notify::new(),
            is_cut: AtomicBool::new(false),
            protocol: AtomicU16::new(0),
            changing: Mutex::default(),
        })
    }

    /// Where to try, the best first.
    pub(super) fn addresses(&self) -> Vec<String> {
        let changing = self.changing.lock();
        let mut all: Vec<String> = Vec::new();
        for address in changing.addresses.usable() {
            if !all.contains(address) {
                all.push(address.clone());
            }
        }
        all
    }

    /// The map has been learned: what it says of this node's address, if it is a member. Only members are remembered
    /// without a connection.
    pub(super) fn set_mapped(&self, address: Option<String>) {
        let mut changing = self.changing.lock();
        if address.is_none() {
            changing.addresses.met = None;
        }
        changing.addresses.map = address;
    }

    pub(super) fn set_met(&self, address: String) {
        self.change_address(|addresses| addresses.met = Some(address));
    }

    /// The node has said where it is, to this one.
    pub(super) fn set_told(&self, address: &str) {
        if !address.is_empty() {
            self.change_address(|addresses| addresses.told = Some(address.to_owned()));
        }
    }

    /// Another has passed on what the node has said. Returns whether that is new.
    pub(super) fn set_place(&self, place: &Place) -> bool {
        let known = self.changing.lock().addresses.passed_on.clone();
        if known.is_some_and(|(stamp, _)| stamp >= place.stamp) {
            return false;
        }
        let passed_on = (place.stamp, place.address.clone());
        self.change_address(|addresses| addresses.passed_on = Some(passed_on));
        true
    }

    /// What the node has said, to be passed on.
    pub(super) fn place(&self) -> Option<Place> {
        let passed_on = self.changing.lock().addresses.passed_on.clone();
        passed_on.map(|(stamp, address)| Place {
            node: self.node,
            stamp,
            address,
        })
    }

    /// Looks for the node at once where it may be now, if that is somewhere else.
    fn change_address(&self, change: impl FnOnce(&mut Addresses)) {
        let mut changing = self.changing.lock();
        let before = changing.addresses.usable().next().cloned();
        let known: Vec<String> = changing.addresses.usable().cloned().collect();
        change(&mut changing.addresses);
        let is_new = |address: &String| !known.contains(address);
        let has_moved = changing.addresses.usable().any(is_new)
            || changing.addresses.usable().next() != before.as_ref();
        let is_sought = changing.state != LinkState::Connected;
        drop(changing);
        if has_moved && is_sought {
            self.moved.notify_one();
        }
    }

    pub(super) fn is_member(&self) -> bool {
        self.changing.lock().addresses.map.is_some()
    }

    /// Whether it is a member, was met, or has a connection.
    pub(super) fn is_wanted(&self) -> bool {
        let changing = self.changing.lock();
        changing.addresses.map.is_some()
            || changing.addresses.met.is_some()
            || is_running(&changing.sending)
            || changing
                .hearing
                .as_ref()
                .is_some_and(|end| !end.is_closed())
    }

    /// Has `start` start the task that sends, unless it runs. Returns whether there is an address to send to.
    pub(super) fn keep_sending(&self, start: impl FnOnce() -> AbortHandle) -> bool {
        let mut changing = self.changing.lock();
        if changing.addresses.usable().next().is_none() {
            return false;
        }
        if !is_running(&changing.sending) {
            changing.sending = Some(start());
        }
        true
    }

    /// Drops what has become stale while there was no connection.
    pub(super) fn drop_stale(&self) {
        self.queue.drop_stale();
        self.published.drop_stale();
    }

    /// Ends the connection to it.
    pub(super) fn stop_sending(&self) {
        let task = self.changing.lock().sending.take();
        if let Some(task) = task {
            task.abort();
        }
        self.queue.clear();
        self.published.clear();
        self.set_state(LinkState::Idle);
    }

    /// It has connected. Ready when the connection is to end: an earlier one of its own is of no use any more.
    pub(super) fn begin_hearing(&self, address: &str) -> oneshot::Receiver<()> {
        let (end, ended) = oneshot::channel();
        self.set_told(address);
        self.changing.lock().hearing = Some(end);
        self.nudge.notify_one();
        ended
    }

    /// Ends all that goes on with it.
    pub(super) fn stop(&self) {
        self.stop_sending();
        self.changing.lock().hearing = None;
    }

    pub(super) fn set_state(&self, state: LinkState) {
        let mut changing = self.changing.lock();
        changing.state = state;
        changing.connected_since = (state == LinkState::Connected).then(Instant::now);
    }

    /// A sign of life has said that its clock is so far ahead, less the time that it took to come.
    pub(super) fn note_clock(&self, ahead_ms: i64) {
        let clocks_ms = &mut self.changing.lock().clocks_ms;
        clocks_ms.truncate(CLOCKS_KEPT - 1);
        clocks_ms.push_front(ahead_ms);
    }

    /// How far its clock is ahead of this node's, by the sign of life that came fastest. `None` without a connection.
    pub(super) fn clock_ahead_ms(&self) -> Option<i64> {
        let changing = self.changing.lock();
        let is_connected = changing.state == LinkState::Connected;
        changing
            .clocks_ms
            .iter()
            .copied()
            .max()
            .filter(|_| is_connected)
    }

    pub(super) fn state(&self) -> LinkState {
        self.changing.lock().state
    }

    pub(super) fn link(&self) -> Link {
        let changing = self.changing.lock();
        let Addresses { told, map, met, .. } = &changing.addresses;
        let address = map.as_ref().or(told.as_ref()).or(met.as_ref());
        let since = changing.connected_since;
        Link {
            node: self.node,
            address: address.cloned().unwrap_or_default(),
            state: changing.state,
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
