//! What other tasks see of a connection.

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

/// Where a connection comes from, and where it leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Over TCP.
    Network {
        /// The client's address.
        from: SocketAddr,
        /// This node's.
        to: SocketAddr,
    },
    /// By a socket of this machine.
    Local(PathBuf),
}

impl Origin {
    /// The client's IP address, if it has one.
    pub fn ip(&self) -> Option<IpAddr> {
        match self {
            Self::Network { from, .. } => Some(from.ip()),
            Self::Local(_) => None,
        }
    }

    /// This node's address.
    pub fn to(&self) -> String {
        match self {
            Self::Network { to, .. } => to.to_string(),
            Self::Local(path) => format!("{}:0", path.display()),
        }
    }
}

/// The client's address.
impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Network { from, .. } => from.fmt(f),
            Self::Local(path) => write!(f, "{}:0", path.display()),
        }
    }
}

/// What a client has said of itself, and how it is served.
#[derive(Clone, Debug, Default)]
pub struct Attributes {
    /// CLIENT SETNAME.
    pub name: Bytes,
    /// CLIENT SETINFO.
    pub library: Bytes,
    /// CLIENT SETINFO.
    pub library_version: Bytes,
    /// Its user.
    pub user: String,
    /// How it is spoken to.
    pub protocol: Protocol,
    /// The database it has selected.
    pub database: u8,
    /// Channels that it is subscribed to.
    pub channels: usize,
    /// Patterns of channels likewise.
    pub patterns: usize,
    /// Shard channels likewise.
    pub shard_channels: usize,
    /// It has sent MONITOR.
    pub is_monitor: bool,
    /// It receives the replication stream.
    pub is_replica: bool,
    /// It hears of changes of keys.
    pub tracks: Option<Tracks>,
    /// CLIENT NO-EVICT: `maxmemory-clients` does not disconnect it.
    pub no_evict: bool,
    /// CLIENT NO-TOUCH. Keys have no access times, so it is only reported.
    pub no_touch: bool,
}

impl Attributes {
    fn is_subscribed(&self) -> bool {
        self.channels + self.patterns + self.shard_channels > 0
    }
}

/// How a client hears of changes of keys, for CLIENT LIST.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tracks {
    /// The connection that hears of them in its place; 0 for none.
    pub redirect: u64,
    /// Whether it hears of all of a prefix.
    pub broadcasts: bool,
}

/// What a client is doing.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Activity {
    /// Its last command.
    pub last: Option<CommandId>,
    /// How many commands it has gathered since MULTI, if it is in a transaction, and their bytes.
    pub queued: Option<(usize, usize)>,
    /// The number of keys that it watches.
    pub watches: usize,
    /// The bytes of the requests that are being answered.
    pub query_bytes: usize,
    /// The bytes of the words of the one that is.
    pub words_bytes: usize,
}

/// The part of a connection that other tasks can see.
#[derive(Debug)]
pub struct Entry {
    /// Its number.
    pub id: u64,
    /// Where it comes from.
    pub origin: Origin,
    /// Messages for it, and the word to end.
    pub outbox: Outbox,
    attributes: Mutex<Attributes>,
    /// Ends the wait of its blocking command with a reply, while there is one.
    blocked: Mutex<Option<oneshot::Sender<Reply>>>,
    began_s: u64,
    seen_s: AtomicU64,
    is_paused: AtomicBool,
    /// Since when nothing of what it is sent has been taken, plus one; 0 for not at all.
    stuck_s: AtomicU64,
    /// The sizes of its buffers.
    pub buffers: Buffers,
    /// The number of its last command, plus one; 0 for none.
    command: AtomicU32,
    query_bytes: AtomicUsize,
    words_bytes: AtomicUsize,
    /// How many commands it has gathered since MULTI, -1 outside of a transaction, and their bytes.
    queued: AtomicI64,
    queued_bytes: AtomicUsize,
    watches: AtomicUsize,
    /// Commands, bytes received and bytes sent.
    totals: [AtomicU64; 3],
    /// Since when its pending output has exceeded the soft limit.
    pub(super) over_limit_s: Mutex<Option<u64>>,
    /// The number that the system has for it, -1 for none.
    descriptor: i32,
}

impl Entry {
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
            began_s: now_s,
            seen_s: AtomicU64::new(now_s),
            is_paused: AtomicBool::new(false),
            stuck_s: AtomicU64::new(0),
            buffers: Buffers::default(),
            command: AtomicU32::new(0),
            query_bytes: AtomicUsize::new(0),
            words_bytes: AtomicUsize::new(0),
            queued: AtomicI64::new(-1),
            queued_bytes: AtomicUsize::new(0),
            watches: AtomicUsize::new(0),
            totals: Default::default(),
            over_limit_s: Mutex::default(),
            descriptor,
        }
    }

    /// What it has said of itself.
    pub fn attributes(&self) -> Attributes {
        self.attributes.lock().clone()
    }

    /// Changes that.
    pub(crate) fn change(&self, change: impl FnOnce(&mut Attributes)) {
        change(&mut self.attributes.lock());
    }

    /// It has sent something.
    pub(crate) fn saw(&self, activity: Activity, now_s: u64) {
        let number = (activity.last).map_or(0, |which| u32::from(which.0) + 1);
        self.command.store(number, Relaxed);
        self.query_bytes.store(activity.query_bytes, Relaxed);
        self.words_bytes.store(activity.words_bytes, Relaxed);
        let (count, bytes) = activity.queued.map_or((-1, 0), |(count, bytes)| {
            (i64::try_from(count).unwrap_or(i64::MAX), bytes)
        });
        self.watches.store(activity.watches, Relaxed);
        self.queued.store(count, Relaxed);
        self.queued_bytes.store(bytes, Relaxed);
        self.seen_s.store(now_s, Relaxed);
    }

    /// Adds to its totals. Only its own task may call this, which saves atomic additions.
    #[inline]
    pub fn count(&self, commands: u64, bytes_in: u64, bytes_out: u64) {
        for (total, more) in self.totals.iter().zip([commands, bytes_in, bytes_out]) {
            total.store(total.load(Relaxed) + more, Relaxed);
        }
    }

    pub(super) fn watches(&self) -> usize {
        self.watches.load(Relaxed)
    }

    /// The size of the commands that it has queued since MULTI.
    pub(super) fn multi_bytes(&self) -> usize {
        self.queued_bytes.load(Relaxed)
    }

    pub(super) fn age_s(&self, now_s: u64) -> u64 {
        now_s.saturating_sub(self.began_s)
    }

    pub(super) fn is_evictable(&self) -> bool {
        !self.attributes.lock().no_evict
    }

    /// The bytes of messages and replies that wait because the client has not read earlier ones.
    pub(super) fn pending_bytes(&self) -> usize {
        let replies = match self.stuck_s.load(Relaxed) {
            0 => 0,
            _ => {
                self.buffers.replies_waiting.load(Relaxed)
                    + self.buffers.replies_queued.load(Relaxed)
            }
        };
        replies + self.outbox.waiting().1
    }

    /// The name of its last command, as in CLIENT LIST.
    pub fn command(&self) -> String {
        let number = self.command.load(Relaxed).checked_sub(1);
        let number = number.and_then(|number| u16::try_from(number).ok());
        let name = number.map(|number| CommandId(number).name());
        name.unwrap_or_else(|| "NULL".to_owned())
    }

    /// For how long it has asked for nothing.
    pub fn idle_s(&self, now_s: u64) -> u64 {
        now_s.saturating_sub(self.seen_s.load(Relaxed))
    }

    /// Whether it waits for messages, and so may be silent.
    pub fn is_listener(&self) -> bool {
        let attributes = self.attributes.lock();
        attributes.is_monitor || attributes.is_replica || attributes.is_subscribed()
    }

    /// Marks it as a client of SYNC or PSYNC.
    pub fn become_replica(&self) {
        self.attributes.lock().is_replica = true;
    }

    /// Marks it as blocked. The receiver gets the reply of a CLIENT UNBLOCK.
    pub fn block(&self) -> oneshot::Receiver<Reply> {
        let (sender, receiver) = oneshot::channel();
        *self.blocked.lock() = Some(sender);
        receiver
    }

    /// Takes the mark off, if there is one, and returns the way to end the wait. Its idle time begins anew.
    pub fn unblock(&self, now_s: u64) -> Option<oneshot::Sender<Reply>> {
        let mut blocked = self.blocked.lock();
        blocked
            .take()
            .inspect(|_| self.seen_s.store(now_s, Relaxed))
    }

    /// Marks it as waiting for the end of a pause, or takes the mark off. That time does not count as idle.
    pub fn set_paused(&self, is_paused: bool, now_s: u64) {
        self.seen_s.store(now_s, Relaxed);
        self.is_paused.store(is_paused, SeqCst);
    }

    /// Whether it waits in a blocking command, or for the end of a pause.
    pub fn is_blocked(&self) -> bool {
        self.is_paused.load(SeqCst) || self.blocked.lock().is_some()
    }

    /// It takes nothing of what it is sent, or takes it again.
    pub fn set_stuck(&self, since_s: Option<u64>) {
        self.stuck_s
            .store(since_s.map_or(0, |since_s| since_s + 1), Relaxed);
    }

    pub(super) fn stuck_for_s(&self, now_s: u64) -> u64 {
        match self.stuck_s.load(Relaxed) {
            0 => 0,
            since_s => (now_s + 1).saturating_sub(since_s),
        }
    }

    /// `normal`, `replica` or `pubsub`, as CLIENT LIST TYPE has it.
    pub fn kind(&self) -> &'static str {
        let attributes = self.attributes.lock();
        match attributes.is_subscribed() {
            _ if attributes.is_replica => "replica",
            false => "normal",
            true => "pubsub",
        }
    }
}
