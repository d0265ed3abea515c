//! The connection state that is shared with other tasks.

mod describe;

use core::net::{IpAddr, SocketAddr};
use std::fmt;
use std::path::PathBuf;
use std::sync::atomic::{
    AtomicBool, AtomicI64, AtomicU32, AtomicU64, AtomicUsize, Ordering::Relaxed, Ordering::SeqCst,
};

use bytes::Bytes;
use futures_channel::oneshot;
use parking_lot::Mutex;
use trilith_redis::command::{Protocol, Reply};

use super::memory::Buffers;
use super::outbox::Outbox;
use crate::CommandId;

/// The endpoints of a client connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A TCP connection.
    Network {
        /// The client's address.
        peer: SocketAddr,
        /// This node's address.
        local: SocketAddr,
    },
    /// A Unix domain socket.
    Local(PathBuf),
}

impl Origin {
    /// The client's IP address, if it has one.
    pub fn ip(&self) -> Option<IpAddr> {
        match self {
            Self::Network { peer, .. } => Some(peer.ip()),
            Self::Local(_) => None,
        }
    }

    /// This node's address, as `laddr` in CLIENT LIST.
    pub fn local_address(&self) -> String {
        match self {
            Self::Network { local, .. } => local.to_string(),
            Self::Local(path) => format!("{}:0", path.display()),
        }
    }
}

/// The client's address.
impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Network { peer, .. } => peer.fmt(f),
            Self::Local(path) => write!(f, "{}:0", path.display()),
        }
    }
}

/// A client's metadata and settings, as reported by CLIENT LIST.
#[derive(Clone, Debug, Default)]
pub struct Attributes {
    /// Set by CLIENT SETNAME.
    pub name: Bytes,
    /// Set by CLIENT SETINFO LIB-NAME.
    pub library: Bytes,
    /// Set by CLIENT SETINFO LIB-VER.
    pub library_version: Bytes,
    /// The name of the client's user.
    pub user: String,
    /// The negotiated RESP version.
    pub protocol: Protocol,
    /// The selected database.
    pub database: u8,
    /// The number of channel subscriptions.
    pub channels: usize,
    /// The number of pattern subscriptions.
    pub patterns: usize,
    /// The number of shard channel subscriptions.
    pub shard_channels: usize,
    /// Whether the client has sent MONITOR.
    pub is_monitor: bool,
    /// Whether the client receives the replication stream.
    pub is_replica: bool,
    /// Present while CLIENT TRACKING is on.
    pub tracking: Option<TrackingInfo>,
    /// CLIENT NO-EVICT: the client is exempt from `maxmemory-clients`.
    pub no_evict: bool,
    /// CLIENT NO-TOUCH. Keys have no access times, so the flag is only reported.
    pub no_touch: bool,
}

impl Attributes {
    fn is_subscribed(&self) -> bool {
        self.channels + self.patterns + self.shard_channels > 0
    }
}

/// A client's tracking settings, for CLIENT LIST.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TrackingInfo {
    /// The ID of the client that receives the invalidations instead; 0 for none.
    pub redirect: u64,
    /// Whether the client tracks by prefix (BCAST).
    pub is_broadcast: bool,
}

/// A snapshot of a client's activity, for CLIENT LIST.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Activity {
    pub last_command: Option<CommandId>,
    /// The number and total size of the queued commands, within MULTI.
    pub queued: Option<(usize, usize)>,
    /// The number of watched keys.
    pub watches: usize,
    /// The size of the requests in progress.
    pub query_bytes: usize,
    /// The size of the current request's arguments.
    pub args_bytes: usize,
}

/// The connection state that is shared with other tasks.
#[derive(Debug)]
pub struct ClientEntry {
    /// The client ID.
    pub id: u64,
    /// The connection's endpoints.
    pub origin: Origin,
    /// Pending push messages and the close signal.
    pub outbox: Outbox,
    attributes: Mutex<Attributes>,
    /// Present during a blocking command; CLIENT UNBLOCK sends the reply through it.
    blocked: Mutex<Option<oneshot::Sender<Reply>>>,
    connected_at_s: u64,
    last_active_s: AtomicU64,
    is_paused: AtomicBool,
    /// The time at which the client stopped reading its output, plus one; 0 if it is not stalled.
    stalled_since_s: AtomicU64,
    /// The sizes of the connection's buffers.
    pub buffers: Buffers,
    /// The ID of the last command, plus one; 0 for none.
    last_command: AtomicU32,
    query_bytes: AtomicUsize,
    args_bytes: AtomicUsize,
    /// The number of commands queued since MULTI; -1 outside a transaction.
    queued: AtomicI64,
    queued_bytes: AtomicUsize,
    watches: AtomicUsize,
    /// Commands, bytes received and bytes sent.
    totals: [AtomicU64; 3],
    /// The time at which pending output began to exceed the soft limit.
    pub(super) over_limit_s: Mutex<Option<u64>>,
    /// The file descriptor, or -1.
    descriptor: i32,
}

impl ClientEntry {
    pub(super) fn new(id: u64, origin: Origin, descriptor: i32, user: &str, now_s: u64) -> Self {
        let attributes = Attributes {
            user: user.to_owned(),
            ..Attributes::default()
        };
        Self {
            id,
            origin,
            outbox: Outbox::default(),
            attributes: Mutex::new(attributes),
            blocked: Mutex::default(),
            connected_at_s: now_s,
            last_active_s: AtomicU64::new(now_s),
            is_paused: AtomicBool::new(false),
            stalled_since_s: AtomicU64::new(0),
            buffers: Buffers::default(),
            last_command: AtomicU32::new(0),
            query_bytes: AtomicUsize::new(0),
            args_bytes: AtomicUsize::new(0),
            queued: AtomicI64::new(-1),
            queued_bytes: AtomicUsize::new(0),
            watches: AtomicUsize::new(0),
            totals: Default::default(),
            over_limit_s: Mutex::default(),
            descriptor,
        }
    }

    /// Returns a copy of the client's attributes.
    pub fn attributes(&self) -> Attributes {
        self.attributes.lock().clone()
    }

    pub(crate) fn update(&self, change: impl FnOnce(&mut Attributes)) {
        change(&mut self.attributes.lock());
    }

    /// Records the latest activity, and resets the idle time.
    pub(crate) fn record_activity(&self, activity: Activity, now_s: u64) {
        let number = (activity.last_command).map_or(0, |id| u32::from(id.0) + 1);
        self.last_command.store(number, Relaxed);
        self.query_bytes.store(activity.query_bytes, Relaxed);
        self.args_bytes.store(activity.args_bytes, Relaxed);
        let (count, bytes) = activity.queued.map_or((-1, 0), |(count, bytes)| {
            (i64::try_from(count).unwrap_or(i64::MAX), bytes)
        });
        self.watches.store(activity.watches, Relaxed);
        self.queued.store(count, Relaxed);
        self.queued_bytes.store(bytes, Relaxed);
        self.last_active_s.store(now_s, Relaxed);
    }

    /// Adds to the client's totals. Only the connection's own task may call this, which avoids atomic additions.
    #[inline]
    pub fn add_to_totals(&self, commands: u64, bytes_in: u64, bytes_out: u64) {
        for (total, delta) in self.totals.iter().zip([commands, bytes_in, bytes_out]) {
            total.store(total.load(Relaxed) + delta, Relaxed);
        }
    }

    pub(super) fn watches(&self) -> usize {
        self.watches.load(Relaxed)
    }

    /// The total size of the commands queued since MULTI.
    pub(super) fn multi_bytes(&self) -> usize {
        self.queued_bytes.load(Relaxed)
    }

    pub(super) fn age_s(&self, now_s: u64) -> u64 {
        now_s.saturating_sub(self.connected_at_s)
    }

    pub(super) fn is_evictable(&self) -> bool {
        !self.attributes.lock().no_evict
    }

    /// The size of the messages and replies that are pending because the client has not read earlier output.
    pub(super) fn pending_bytes(&self) -> usize {
        let buffers = &self.buffers;
        let replies = match self.stalled_since_s.load(Relaxed) {
            0 => 0,
            _ => buffers.replies_waiting.load(Relaxed) + buffers.replies_queued.load(Relaxed),
        };
        replies + self.outbox.backlog().1
    }

    /// The name of the last command, as in CLIENT LIST.
    pub fn last_command_name(&self) -> String {
        let number = self.last_command.load(Relaxed).checked_sub(1);
        let number = number.and_then(|number| u16::try_from(number).ok());
        let name = number.map(|number| CommandId(number).name());
        name.unwrap_or_else(|| "NULL".to_owned())
    }

    /// The seconds since the client was last active.
    pub fn idle_s(&self, now_s: u64) -> u64 {
        now_s.saturating_sub(self.last_active_s.load(Relaxed))
    }

    /// Whether the client is a monitor, replica or subscriber, and so exempt from the idle timeout.
    pub fn is_streaming(&self) -> bool {
        let attributes = self.attributes.lock();
        attributes.is_monitor || attributes.is_replica || attributes.is_subscribed()
    }

    /// Marks the client as a replica, after SYNC or PSYNC.
    pub fn become_replica(&self) {
        self.attributes.lock().is_replica = true;
    }

    /// Marks the client as blocked. The receiver yields the reply from a CLIENT UNBLOCK.
    pub fn block(&self) -> oneshot::Receiver<Reply> {
        let (sender, receiver) = oneshot::channel();
        *self.blocked.lock() = Some(sender);
        receiver
    }

    /// Clears the blocked state, if set, and resets the idle time. Returns the sender that ends the wait.
    pub fn unblock(&self, now_s: u64) -> Option<oneshot::Sender<Reply>> {
        let mut blocked = self.blocked.lock();
        blocked
            .take()
            .inspect(|_| self.last_active_s.store(now_s, Relaxed))
    }

    /// Sets whether CLIENT PAUSE is delaying the client. Paused time does not count as idle.
    pub fn set_paused(&self, is_paused: bool, now_s: u64) {
        self.last_active_s.store(now_s, Relaxed);
        self.is_paused.store(is_paused, SeqCst);
    }

    /// Whether the client is in a blocking command or paused.
    pub fn is_blocked(&self) -> bool {
        self.is_paused.load(SeqCst) || self.blocked.lock().is_some()
    }

    /// Records when the client stopped reading its output; `None` once it resumes.
    pub fn set_stalled(&self, since_s: Option<u64>) {
        self.stalled_since_s
            .store(since_s.map_or(0, |since_s| since_s + 1), Relaxed);
    }

    pub(super) fn stalled_for_s(&self, now_s: u64) -> u64 {
        match self.stalled_since_s.load(Relaxed) {
            0 => 0,
            since_s => (now_s + 1).saturating_sub(since_s),
        }
    }

    /// The type for CLIENT LIST TYPE: `normal`, `replica` or `pubsub`.
    pub fn kind(&self) -> &'static str {
        let attributes = self.attributes.lock();
        match attributes.is_subscribed() {
            _ if attributes.is_replica => "replica",
            false => "normal",
            true => "pubsub",
        }
    }
}
