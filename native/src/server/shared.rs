//! What all connections of the native server share besides the front end's state, and its view of the process.

use std::sync::OnceLock;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use trilith_session::Host;
use trilith_session::clients::Origin;

use super::Member;
use super::cluster::Reached;
use super::config::Config;
use super::foreign::ForeignConnections;
use super::live::{self, Rewrites};
use super::sentinel::Sentinel;

/// Shared by all connections.
pub type Shared = trilith_frontend::Shared<Member>;

/// The part of [`Shared`] that only the native server has.
#[derive(Debug)]
pub struct Extension {
    /// How the node was started.
    pub config: Config,
    /// The port for clients, as it was given by the system.
    pub port: u16,
    /// The node, for the requests of other nodes.
    pub member: OnceLock<Member>,
    /// What this node knows as a Sentinel.
    pub sentinel: Sentinel,
    /// Connections that spoke another protocol.
    pub foreign: ForeignConnections,
    /// The state of CONFIG REWRITE.
    pub rewrites: Rewrites,
}

impl Extension {
    /// How a client has reached this node.
    pub fn reached(&self, origin: &Origin) -> Reached {
        let to = match origin {
            Origin::Network { to, .. } => Some(*to),
            Origin::Local(_) => None,
        };
        Reached::new(to, self.config.membership.client_host.as_deref())
    }
}

/// For a server that starts now.
pub fn new_shared(config: Config, port: u16) -> Shared {
    let (live, default_rules) = (live::initial(&config), config.access.of_default());
    let extension = Extension {
        config,
        port,
        member: OnceLock::new(),
        sentinel: Sentinel::default(),
        foreign: ForeignConnections::default(),
        rewrites: Rewrites::default(),
    };
    Shared::new(Box::new(SystemHost::new()), live, default_rules, extension)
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
