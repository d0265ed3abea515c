//! What all connections of a server share: its settings, its counters and the word to stop.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Once, OnceLock};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tokio::sync::watch;
use trilith::command::Reply;
use trilith_session::clients::{Loss, Origin};
use trilith_session::pubsub::KeyEvents;
use trilith_session::{Host, Hub};

use super::Member;
use super::access::{DENIED, STARTING};
use super::cluster::Reached;
use super::config::Config;
use super::live::{Live, Setting};
use super::replication::Replicas;
use super::replication::fence::Fence;
use super::scripting::Scripts;
use super::sentinel::Sentinel;
use super::stale_ranges::StaleRanges;
use super::stats::{Figure, figures};
use super::watch::{Calls, Errors, ForeignConnections, Latency, SlowLog};

/// Shared by all connections.
#[derive(Debug)]
pub struct Shared {
    /// How the node was started.
    pub config: Config,
    /// The port for clients, as it was given by the system.
    pub port: u16,
    /// Users, clients, subscriptions, and tracked keys.
    pub hub: Arc<Hub>,
    /// Settings that may change.
    pub live: Live,
    /// What the store tells of changes of keys.
    pub key_events: OnceLock<KeyEvents>,
    /// The node, for the requests of other nodes.
    pub member: OnceLock<Member>,
    /// The ranges whose keys cannot be tracked at present.
    pub stale_ranges: StaleRanges,
    /// Held while this node announces its subscribers to the others.
    pub announcing: tokio::sync::Mutex<()>,
    /// Scripts and functions.
    pub scripts: Scripts,
    /// What this node knows as a Sentinel.
    pub sentinel: Sentinel,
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
    /// Connections that spoke another protocol.
    pub foreign: ForeignConnections,
    /// Another one after each start.
    pub run_id: u64,
    started: Instant,
    is_leaving: watch::Sender<bool>,
    stop: watch::Sender<bool>,
}

/// Counts since the start. Exact, though not at one moment.
#[derive(Debug, Default)]
pub struct Counters {
    pub connections: AtomicU64,
    pub connections_rejected: AtomicU64,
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

impl Shared {
    /// For a server that starts now.
    pub fn new(config: Config, port: u16) -> Self {
        let live = Live::new(&config);
        let host = Box::new(SystemHost::new());
        Self {
            hub: Hub::new(host, config.access.of_default(), live.for_sessions()),
            live,
            key_events: OnceLock::new(),
            member: OnceLock::new(),
            stale_ranges: StaleRanges::default(),
            announcing: tokio::sync::Mutex::default(),
            scripts: Scripts::default(),
            sentinel: Sentinel::default(),
            replicas: Replicas::default(),
            fence: Fence::default(),
            slow_log: SlowLog::default(),
            latency: Latency::default(),
            config,
            port,
            counters: Counters::default(),
            calls: Calls::default(),
            errors: Errors::default(),
            crossslot: Once::new(),
            foreign: ForeignConnections::default(),
            run_id: run_id(),
            started: Instant::now(),
            is_leaving: watch::Sender::new(false),
            stop: watch::Sender::new(false),
        }
    }

    /// A client is answered this, which may be an error.
    pub fn note_reply(&self, reply: &Reply) {
        if let Reply::Error(text) = reply {
            self.counters.errors.fetch_add(1, Relaxed);
            self.errors.note(text);
            if text.starts_with("CROSSSLOT") || text.contains("non local key") {
                self.crossslot.call_once(super::mode::explain_crossslot);
            }
        }
    }

    /// Sets what was counted back to zero: CONFIG RESETSTAT.
    pub fn reset_counts(&self) {
        self.counters.reset();

        self.calls.reset();
        self.errors.reset();
    }

    /// What clients of this address are told if protected mode keeps them out.
    pub fn keeps_out(&self, address: IpAddr) -> Option<&'static str> {
        let is_protected = self.live.get(Setting::ProtectedMode) != 0;
        if !is_protected || address.to_canonical().is_loopback() {
            return None;
        }
        match self.hub.access.are_known() {
            // A client that is let in now would stay when it turns out that there is no password.
            false => Some(STARTING),
            true => self.hub.access.is_open().then_some(DENIED),
        }
    }

    /// How a client has reached this node.
    pub fn reached(&self, origin: &Origin) -> Reached {
        let to = match origin {
            Origin::Network { to, .. } => Some(*to),
            Origin::Local(_) => None,
        };
        Reached::new(to, self.config.membership.client_host.as_deref())
    }

    /// How many connections were ended because they had missed messages, for INFO and the metrics.
    pub fn disconnections(&self) -> [Figure; 2] {
        let count = |loss| self.hub.clients.disconnections(loss);
        figures! {
            /// Clients disconnected because their unread output exceeded client-output-buffer-limit or pubsub-buffer-limit.
            counter client_output_buffer_limit_disconnections = count(Loss::Overflow),
            /// Subscribers disconnected because another node dropped messages on their channels.
            counter pubsub_gap_disconnections = count(Loss::Gap),
        }
    }

    /// Since the start.
    pub fn uptime(&self) -> Duration {
        self.started.elapsed()
    }

    /// Asks the server to stop. It serves clients until others have taken over what only it does.
    pub fn leave(&self) {
        self.is_leaving.send_replace(true);
    }

    /// Whether the server was asked to stop.
    pub fn is_leaving(&self) -> bool {
        *self.is_leaving.borrow()
    }

    /// Ready once the server was asked to stop.
    pub async fn asked_to_leave(&self) {
        stopped(&mut self.is_leaving.subscribe()).await;
    }

    /// Has connections finish what they are at, and end.
    pub fn stop(&self) {
        self.stop.send_replace(true);
        self.scripts.running.kill_all();
        self.hub.unpause();
        self.hub.clients.wake_all();
    }

    /// Whether connections are to end.
    pub fn is_stopping(&self) -> bool {
        *self.stop.borrow()
    }

    /// A watch on the word to stop.
    pub fn stopping(&self) -> watch::Receiver<bool> {
        self.stop.subscribe()
    }

    /// Each second: measures commands, and ends connections that are of no use any more. For ever.
    pub async fn measure(&self) {
        let mut before = 0;
        let mut tick = tokio::time::interval(Duration::from_secs(1));
        loop {
            tick.tick().await;
            let now = self.counters.commands.load(Relaxed);
            self.counters
                .commands_per_second
                .store(now.saturating_sub(before), Relaxed);
            before = now;
            let limit_s = |setting| u64::try_from(self.live.get(setting)).unwrap_or(0);
            let (idle_s, stuck_s) = (limit_s(Setting::Timeout), limit_s(Setting::WriteTimeout));
            self.hub
                .clients
                .tick(self.uptime().as_secs(), idle_s, stuck_s);
        }
    }
}

/// The clocks and randomness of the operating system, for sessions.
#[derive(Debug)]
pub struct SystemHost(Instant);

impl SystemHost {
    /// Its monotonic clock starts now.
    pub fn new() -> Self {
        Self(Instant::now())
    }
}

impl Host for SystemHost {
    fn monotonic(&self) -> Duration {
        self.0.elapsed()
    }

    fn unix_time(&self) -> Duration {
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
    }

    fn fill_random(&self, bytes: &mut [u8]) -> bool {
        getrandom::fill(bytes).is_ok()
    }
}

fn run_id() -> u64 {
    let mut bytes = [0; 8];
    match getrandom::fill(&mut bytes) {
        Ok(()) => u64::from_le_bytes(bytes),
        // Only that it differs matters.
        Err(_) => unix_time_us() as u64,
    }
}

/// Ready once connections are to end.
pub async fn stopped(stopping: &mut watch::Receiver<bool>) {
    // It fails only when the server is gone, which is a stop as well.
    let _gone = stopping.wait_for(|stop| *stop).await;
}

/// Microseconds since the Unix epoch.
pub fn unix_time_us() -> u128 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |time| time.as_micros())
}

/// Seconds that processors have worked for this process, for itself and in the system, where that tells.
pub fn processor_seconds() -> Option<(f64, f64)> {
    #[cfg(target_os = "linux")]
    {
        /// The unit in which Linux tells programs of time, whatever it counts in itself.
        const TICKS_PER_SECOND: f64 = 100.0;
        let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
        // The program's name, in parentheses, may have blanks in it.
        let (_, rest) = stat.rsplit_once(") ")?;
        let mut fields = rest.split(' ').skip(11);
        let mut next = || Some(fields.next()?.parse::<f64>().ok()? / TICKS_PER_SECOND);
        Some((next()?, next()?))
    }
    #[cfg(not(target_os = "linux"))]
    None
}

/// Memory of this process that is resident, where the system tells.
pub fn resident_bytes() -> Option<u64> {
    #[cfg(target_os = "linux")]
    {
        let status = std::fs::read_to_string("/proc/self/status").ok()?;
        let line = status
            .lines()
            .find_map(|line| line.strip_prefix("VmRSS:"))?;
        let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
        Some(kib * 1024)
    }
    #[cfg(not(target_os = "linux"))]
    None
}
