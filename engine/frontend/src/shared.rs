//! What all connections of a server share: its settings, its counters and the word to stop.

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
use crate::fence::Fence;
use crate::live::{Live, Setting};
use crate::protection::{DENIED, STARTING};
use crate::replicas::Replicas;
use crate::script_state::Scripts;
use crate::stale_ranges::StaleRanges;
use crate::stats::{Baseline, Figure, Samples, figures};
use crate::wait::{Latch, timeout};
use crate::watch::{Calls, Errors, Latency, SlowLog};

/// How long connections may take to finish their commands when the server stops.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Shared by all connections.
#[derive(Debug)]
pub struct Shared<H: Platform> {
    /// What the host adds.
    pub extension: H::Extension,
    /// Users, clients, subscriptions, and tracked keys.
    pub hub: Arc<Hub>,
    /// Settings that may change.
    pub live: Live,
    /// What the store tells of changes of keys.
    pub key_events: OnceLock<KeyEvents>,
    /// The ranges whose keys cannot be tracked at present.
    pub stale_ranges: StaleRanges,
    /// Held while this node announces its subscribers to the others.
    pub announcing: FifoLock,
    /// Scripts and functions.
    pub scripts: Scripts,
    /// The clients of SYNC and PSYNC.
    pub replicas: Replicas,
    /// RING FENCE.
    pub fence: Fence,
    /// SLOWLOG.
    pub slow_log: SlowLog,
    /// LATENCY.
    pub latency: Latency,
    /// What was counted.
    pub counters: Counters,
    /// Likewise, of each command.
    pub calls: Calls,
    /// Likewise, of each kind of error.
    pub errors: Errors,
    /// The first CROSSSLOT is explained in the log.
    crossslot: Once,
    pub(crate) baseline: Baseline,
    pub(crate) samples: Mutex<Samples>,
    /// Another one after each start.
    pub run_id: u64,
    started: Duration,
    leaving: Latch,
    stopping: Latch,
}

/// Counts since the start. Exact, though not at one moment.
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
    /// For a server that starts now. `default_rules` are those of the user `default` until a command changes them.
    pub fn new(
        clocks: Box<dyn trilith_session::Host>,
        live: Live,
        default_rules: String,
        extension: H::Extension,
    ) -> Self {
        Self {
            extension,
            run_id: run_id(&*clocks),
            started: clocks.monotonic(),
            hub: Hub::new(clocks, default_rules, live.for_sessions()),
            live,
            key_events: OnceLock::new(),

            stale_ranges: StaleRanges::default(),
            announcing: FifoLock::default(),
            scripts: Scripts::default(),

            replicas: Replicas::default(),
            fence: Fence::default(),
            slow_log: SlowLog::default(),
            latency: Latency::default(),
            counters: Counters::default(),
            calls: Calls::default(),
            errors: Errors::default(),
            crossslot: Once::new(),
            baseline: Baseline::default(),
            samples: Mutex::default(),
            leaving: Latch::default(),
            stopping: Latch::default(),
        }
    }

    /// Checks protected mode and `maxclients` for a new connection. The error is to be sent to the client.
    pub fn admit(&self, origin: &Origin) -> Result<(), &'static str> {
        if let Some(error) = origin.ip().and_then(|ip| self.keeps_out(ip)) {
            return Err(error);
        }
        if self.hub.clients.count() >= self.live.size(Setting::MaxClients) {
            self.counters.connections_rejected.fetch_add(1, Relaxed);
            return Err("-ERR max number of clients reached\r\n");
        }
        Ok(())
    }

    /// Registers a connection that was admitted. `descriptor` is for CLIENT LIST, or -1.
    pub fn register(&self, origin: Origin, descriptor: i32) -> Registration {
        self.counters.connections.fetch_add(1, Relaxed);
        Registration {
            entry: self.hub.connect(origin, descriptor),
            hub: Arc::clone(&self.hub),
        }
    }

    /// A client is answered this, which may be an error.
    pub fn note_reply(&self, reply: &Reply) {
        if let Reply::Error(text) = reply {
            self.counters.errors.fetch_add(1, Relaxed);
            self.errors.note(text);
            if text.starts_with("CROSSSLOT") || text.contains("non local key") {
                self.crossslot.call_once(H::report_crossslot);
            }
        }
    }

    /// Sets what was counted back to zero: CONFIG RESETSTAT.
    pub fn reset_counts(&self) {
        self.counters.reset();

        self.calls.reset();
        self.errors.reset();
        self.slow_log.reset_totals();
    }

    /// What clients of this address are told if protected mode keeps them out.
    pub fn keeps_out(&self, address: IpAddr) -> Option<&'static str> {
        let is_protected = self.live.get(Setting::ProtectedMode) != 0;
        if !is_protected || address.to_canonical().is_loopback() {
            return None;
        }
        match self.hub.access.is_loaded() {
            // A client that is let in now would stay when it turns out that there is no password.
            false => Some(STARTING),
            true => self.hub.access.is_open().then_some(DENIED),
        }
    }

    /// How many connections were ended because they had missed messages, for INFO and the metrics.
    pub fn disconnections(&self) -> [Figure; 2] {
        let count = |loss| self.hub.clients.disconnections(loss);
        figures! {
            /// Clients disconnected because their unread output exceeded client-output-buffer-limit or pubsub-buffer-limit.
            counter client_output_buffer_limit_disconnections = count(MessageLoss::Overflow),
            /// Subscribers disconnected because they would have missed messages from another node.
            counter pubsub_gap_disconnections = count(MessageLoss::Gap),
        }
    }

    /// Since the start.
    pub fn uptime(&self) -> Duration {
        self.now().saturating_sub(self.started)
    }

    /// The time by the monotonic clock.
    #[inline]
    pub(crate) fn now(&self) -> Duration {
        self.hub.host().monotonic()
    }

    /// Asks the server to stop. It serves clients until others have taken over what only it does.
    pub fn leave(&self) {
        self.leaving.set();
    }

    /// Whether the server was asked to stop.
    pub fn is_leaving(&self) -> bool {
        self.leaving.is_set()
    }

    /// Ready once the server was asked to stop.
    pub async fn asked_to_leave(&self) {
        self.leaving.wait().await;
    }

    /// Has connections finish what they are at, and end.
    pub fn stop(&self) {
        self.stopping.set();
        self.scripts.running.kill_all();
        self.hub.unpause();
        self.hub.clients.wake_all();
    }

    /// Whether connections are to end.
    pub fn is_stopping(&self) -> bool {
        self.stopping.is_set()
    }

    /// Ready once connections are to end.
    pub async fn stopped(&self) {
        self.stopping.wait().await;
    }

    /// Sleeps. Returns false as soon as the server stops.
    pub async fn sleep(&self, host: &H, time: Duration) -> bool {
        timeout(host, time, self.stopped()).await.is_none()
    }

    /// After [`stop`](Self::stop), waits up to 10 seconds until all connections have ended. With `stuck_s`, a client that
    /// has read none of its replies for longer is disconnected.
    pub async fn drain(&self, host: &H, stuck_s: Option<u64>) {
        let drained = async {
            while self.hub.clients.count() > 0 {
                if let Some(stuck_s) = stuck_s {
                    self.hub.clients.tick(self.uptime().as_secs(), 0, stuck_s);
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
    /// The client.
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
        // It only has to differ from the last one.
        false => clocks.unix_time().as_micros() as u64,
    }
}
