//! The state that all connections of a server share: settings, counters and the shutdown signals.

use core::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Once, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use trilith_redis::command::Reply;
use trilith_session::Hub;
use trilith_session::clients::{ClientEntry, MessageLoss, Origin};
use trilith_session::pubsub::KeyEvents;
use trilith_store::fifo_lock::FifoLock;

use crate::Platform;
use crate::command_stats::{CommandStats, ErrorStats, LatencyMonitor, SlowLog};
use crate::fence::Fence;
use crate::live_settings::{LiveSettings, Setting};
use crate::protection::{DENIED, STARTING};
use crate::replicas::Replicas;
use crate::script_state::Scripts;
use crate::stale_ranges::StaleRanges;
use crate::stats::{Baseline, Metric, Samples, metrics};
use crate::wait::{Latch, timeout};

/// How long connections may take to finish their commands when the server stops.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The state that all connections of a server share.
#[derive(Debug)]
pub struct Shared<H: Platform> {
    /// The host's own shared state.
    pub extension: H::Extension,
    /// Users, clients, subscriptions, and tracked keys.
    pub hub: Arc<Hub>,
    /// The settings that CONFIG SET can change.
    pub settings: LiveSettings,
    /// Keyspace events from the store; set when the server is attached to its node.
    pub key_events: OnceLock<KeyEvents>,
    /// The ranges whose keys cannot be tracked at present.
    pub stale_ranges: StaleRanges,
    /// Locked while this node announces its subscriber counts, to keep the announcements in order.
    pub announce_lock: FifoLock,
    /// Scripts and functions.
    pub scripts: Scripts,
    /// The clients of SYNC and PSYNC.
    pub replicas: Replicas,
    /// RING FENCE.
    pub fence: Fence,
    /// SLOWLOG.
    pub slow_log: SlowLog,
    /// LATENCY.
    pub latency: LatencyMonitor,
    /// Server-wide counters.
    pub counters: Counters,
    /// Statistics of each command.
    pub command_stats: CommandStats,
    /// Counts of error replies, by error code.
    pub errors: ErrorStats,
    /// Ensures that only the first CROSSSLOT error is explained in the log.
    crossslot_logged: Once,
    pub(crate) baseline: Baseline,
    pub(crate) samples: Mutex<Samples>,
    /// Identifies this run of the process; differs after each restart.
    pub run_id: u64,
    start_time: Duration,
    shutdown_requested: Latch,
    stopping: Latch,
}

/// Counters since startup. Each is exact, but they are not read as one consistent snapshot.
#[derive(Debug, Default)]
pub struct Counters {
    pub connections: AtomicU64,
    pub connections_rejected: AtomicU64,
    /// Connections that were closed because of `client-query-buffer-limit`.
    pub query_limit_disconnections: AtomicU64,
    pub commands: AtomicU64,
    pub commands_per_second: AtomicU64,
    pub errors: AtomicU64,
    pub bytes_in: AtomicU64,
    pub bytes_out: AtomicU64,
    pub reads: AtomicU64,
    pub writes: AtomicU64,
}

impl Counters {
    fn reset(&self) {
        for counter in [
            &self.connections,
            &self.connections_rejected,
            &self.commands,
            &self.errors,
            &self.bytes_in,
            &self.bytes_out,
        ] {
            counter.store(0, Relaxed);
        }
    }
}

impl<H: Platform> Shared<H> {
    /// Creates the state of a starting server. `default_rules` are the ACL rules of the user `default` until a command
    /// changes them.
    pub fn new(
        clocks: Box<dyn trilith_session::Host>,
        settings: LiveSettings,
        default_rules: String,
        extension: H::Extension,
    ) -> Self {
        Self {
            extension,
            run_id: run_id(&*clocks),
            start_time: clocks.monotonic(),
            hub: Hub::new(clocks, default_rules, settings.for_sessions()),
            settings,
            key_events: OnceLock::new(),
            stale_ranges: StaleRanges::default(),
            announce_lock: FifoLock::default(),
            scripts: Scripts::default(),
            replicas: Replicas::default(),
            fence: Fence::default(),
            slow_log: SlowLog::default(),
            latency: LatencyMonitor::default(),
            counters: Counters::default(),
            command_stats: CommandStats::default(),
            errors: ErrorStats::default(),
            crossslot_logged: Once::new(),
            baseline: Baseline::default(),
            samples: Mutex::default(),
            shutdown_requested: Latch::default(),
            stopping: Latch::default(),
        }
    }

    /// Checks protected mode and `maxclients` for a new connection. The error is to be sent to the client.
    pub fn admit(&self, origin: &Origin) -> Result<(), &'static str> {
        if let Some(error) = origin.ip().and_then(|ip| self.protected_mode_error(ip)) {
            return Err(error);
        }
        if self.hub.clients.count() >= self.settings.get_usize(Setting::MaxClients) {
            self.counters.connections_rejected.fetch_add(1, Relaxed);
            return Err("-ERR max number of clients reached\r\n");
        }
        Ok(())
    }

    /// Registers an admitted connection. `descriptor` is the file descriptor for CLIENT LIST, or -1.
    pub fn register(&self, origin: Origin, descriptor: i32) -> Registration {
        self.counters.connections.fetch_add(1, Relaxed);
        Registration {
            entry: self.hub.connect(origin, descriptor),
            hub: Arc::clone(&self.hub),
        }
    }

    /// Counts a reply in the error statistics, if it is an error.
    pub fn record_reply(&self, reply: &Reply) {
        if let Reply::Error(text) = reply {
            self.counters.errors.fetch_add(1, Relaxed);
            self.errors.record(text);
            if text.starts_with("CROSSSLOT") || text.contains("non local key") {
                self.crossslot_logged.call_once(H::on_first_crossslot);
            }
        }
    }

    /// Resets the counters, for CONFIG RESETSTAT.
    pub fn reset_counts(&self) {
        self.counters.reset();
        self.command_stats.reset();
        self.errors.reset();
        self.slow_log.reset_totals();
    }

    /// Returns the error for a client at `address`, if protected mode rejects it.
    pub fn protected_mode_error(&self, address: IpAddr) -> Option<&'static str> {
        let is_protected = self.settings.get(Setting::ProtectedMode) != 0;
        if !is_protected || address.to_canonical().is_loopback() {
            return None;
        }
        match self.hub.access.is_loaded() {
            // Reject until the users are loaded: an admitted client would stay connected even if no password is set.
            false => Some(STARTING),
            true => self.hub.access.allows_anonymous().then_some(DENIED),
        }
    }

    /// The numbers of connections that were closed because they missed messages, for INFO and the metrics.
    pub fn disconnections(&self) -> [Metric; 2] {
        let count = |loss| self.hub.clients.disconnections(loss);
        metrics! {
            /// Clients disconnected because their unread output exceeded client-output-buffer-limit or pubsub-buffer-limit.
            counter client_output_buffer_limit_disconnections = count(MessageLoss::Overflow),
            /// Subscribers disconnected because they would have missed messages from another node.
            counter pubsub_gap_disconnections = count(MessageLoss::Gap),
        }
    }

    /// The time since the server started.
    pub fn uptime(&self) -> Duration {
        self.now().saturating_sub(self.start_time)
    }

    /// Reads the monotonic clock.
    #[inline]
    pub(crate) fn now(&self) -> Duration {
        self.hub.host().monotonic()
    }

    /// Requests a graceful shutdown. The server keeps serving clients until other nodes have taken over its roles.
    pub fn request_shutdown(&self) {
        self.shutdown_requested.set();
    }

    /// Whether a shutdown was requested.
    pub fn is_shutdown_requested(&self) -> bool {
        self.shutdown_requested.is_set()
    }

    /// Waits until a shutdown is requested.
    pub async fn await_shutdown_request(&self) {
        self.shutdown_requested.wait().await;
    }

    /// Signals all connections to finish their current commands and close.
    pub fn stop(&self) {
        self.stopping.set();
        self.scripts.running.kill_all();
        self.hub.unpause();
        self.hub.clients.wake_all();
    }

    /// Whether [`stop`](Self::stop) was called.
    pub fn is_stopping(&self) -> bool {
        self.stopping.is_set()
    }

    /// Waits until [`stop`](Self::stop) is called.
    pub async fn stopped(&self) {
        self.stopping.wait().await;
    }

    /// Sleeps for `time`. Returns `false` early if the server stops.
    pub async fn sleep(&self, host: &H, time: Duration) -> bool {
        timeout(host, time, self.stopped()).await.is_none()
    }

    /// After [`stop`](Self::stop), waits up to 10 seconds for all connections to close. With `stalled_s`, a client that has
    /// read none of its replies for longer is disconnected.
    pub async fn drain(&self, host: &H, stalled_s: Option<u64>) {
        let drained = async {
            while self.hub.clients.count() > 0 {
                if let Some(stalled_s) = stalled_s {
                    self.hub.clients.tick(self.uptime().as_secs(), 0, stalled_s);
                }
                crate::wait::sleep(host, DRAIN_POLL_INTERVAL).await;
            }
        };
        if timeout(host, DRAIN_TIMEOUT, drained).await.is_none() {
            tracing::warn!("timed out draining client connections; closing them");
        }
    }
}

/// Keeps a client registered, however its task ends.
#[derive(Debug)]
pub struct Registration {
    /// The client's entry in the registry.
    pub entry: Arc<ClientEntry>,
    hub: Arc<Hub>,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.hub.disconnect(&self.entry);
    }
}

fn run_id(clocks: &dyn trilith_session::Host) -> u64 {
    let mut bytes = [0; 8];
    match clocks.fill_random(&mut bytes) {
        true => u64::from_le_bytes(bytes),
        // The ID only has to differ from the previous run's.
        false => clocks.unix_time().as_micros() as u64,
    }
}
