//! The state that all clients of a server share, and the interface to its host.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use trilith_redis::Mode;
use trilith_redis::command::Reply;

use crate::access::{AccessControl, DEFAULT_USER};
use crate::clients::{ClientEntry, Clients, Origin, Pauses};
use crate::hash::Secret;
use crate::pubsub::{Channels, EventClasses};
use crate::{Precheck, Prechecks, TrackedKeys};

/// Clocks and randomness. Ordinary commands do not use them.
pub trait Host: Send + Sync {
    /// The time since an arbitrary fixed point; never decreases.
    fn monotonic(&self) -> Duration;

    /// Time since the Unix epoch.
    fn unix_time(&self) -> Duration;

    /// Fills `bytes` with cryptographically secure random data. Returns false if none is available.
    fn fill_random(&self, bytes: &mut [u8]) -> bool;
}

trilith_store::opaque_debug!(Host);

/// Settings that can change at run time.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// A client is disconnected when its unread messages exceed this size.
    pub max_push_bytes: usize,
    /// Maximum number of entries in ACL LOG.
    pub max_acl_log_len: usize,
    /// The keyspace events to publish.
    pub keyspace_events: EventClasses,
}

/// The state that all clients of a server share.
#[derive(Debug)]
pub struct Hub {
    /// Users and their permissions.
    pub access: AccessControl,
    /// The checks that are needed before a command runs.
    pub prechecks: Prechecks,
    /// The connected clients.
    pub clients: Clients,
    /// The clients' Pub/Sub subscriptions.
    pub channels: Channels,
    /// The subscriptions of Sentinel clients. No client can publish to these channels.
    pub(crate) sentinel_channels: Channels,
    /// The keys that tracking clients have read.
    pub tracked_keys: Arc<TrackedKeys>,
    pub(crate) pauses: Pauses,
    pub(crate) host: Box<dyn Host>,
    max_push_bytes: AtomicUsize,
    pub(crate) max_acl_log_len: AtomicUsize,
    pub(crate) keyspace_events: AtomicI64,
    pub(crate) publishes_events: AtomicBool,
}

impl Hub {
    /// Creates a hub that admits no client until [`set_users`](Self::set_users) is called. `default_rules` apply to
    /// the user `default` when no rules are stored for it.
    pub fn new(host: Box<dyn Host>, default_rules: String, settings: Settings) -> Arc<Self> {
        let mut bytes = [0; 8];
        let secret = Secret(match host.fill_random(&mut bytes) {
            true => u64::from_le_bytes(bytes),
            false => host.unix_time().as_nanos() as u64,
        });
        let hub = Self {
            access: AccessControl::new(default_rules),
            prechecks: Prechecks::default(),
            clients: Clients::default(),
            channels: Channels::default(),
            sentinel_channels: Channels::default(),
            tracked_keys: Arc::new(TrackedKeys::new(secret)),
            pauses: Pauses::default(),
            host,
            max_push_bytes: AtomicUsize::default(),
            max_acl_log_len: AtomicUsize::default(),
            keyspace_events: AtomicI64::default(),
            publishes_events: AtomicBool::default(),
        };
        hub.prechecks.set(Precheck::Access, true);
        hub.configure(settings);
        Arc::new(hub)
    }

    /// Replaces the settings.
    pub fn configure(&self, settings: Settings) {
        let events = settings.keyspace_events;
        self.max_push_bytes.store(settings.max_push_bytes, Relaxed);
        (self.max_acl_log_len).store(settings.max_acl_log_len, Relaxed);
        self.keyspace_events.store(events.bits(), Relaxed);
        self.publishes_events.store(events.publishes_any(), Relaxed);
    }

    pub(crate) fn max_push_bytes(&self) -> usize {
        self.max_push_bytes.load(Relaxed)
    }

    /// Registers a connection. `descriptor` is its file descriptor for CLIENT LIST, or -1.
    pub fn connect(&self, origin: Origin, descriptor: i32) -> Arc<ClientEntry> {
        self.clients.add(origin, descriptor, DEFAULT_USER)
    }

    /// Unregisters a connection.
    pub fn disconnect(&self, entry: &ClientEntry) {
        self.stop_monitoring(entry);
        self.clients.remove(entry);
    }

    pub(crate) fn stop_monitoring(&self, entry: &ClientEntry) {
        if self.prechecks.contains(Precheck::Monitor) {
            self.clients.stop_monitoring(entry, &self.prechecks);
        }
    }

    /// Invalidates all tracked keys of a range.
    pub fn invalidate_range(&self, mode: Mode, range: u32) {
        (self.tracked_keys).invalidate_all(mode, range, self.max_push_bytes());
    }

    /// Evicts some tracked keys if the table exceeds its limit. Call this periodically, and after lowering the limit.
    pub fn evict_tracked_keys(&self) {
        const MAX_EVICTIONS: usize = 10_000;
        self.tracked_keys
            .evict(MAX_EVICTIONS, self.max_push_bytes());
    }

    /// The clocks and randomness of the host.
    #[inline]
    pub fn host(&self) -> &dyn Host {
        &*self.host
    }

    /// The reply to TIME.
    pub fn time(&self) -> Reply {
        let now = self.host.unix_time();
        let parts = [now.as_secs(), now.subsec_micros().into()];
        Reply::Array(parts.map(|part| Reply::text(part.to_string())).into())
    }
}
