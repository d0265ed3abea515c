//! The operating system process: its clocks, randomness and resource usage, its allocator, signals and service manager.

pub mod allocator;
pub(crate) mod descriptors;
pub(crate) mod log_limit;
pub(crate) mod notify;
pub mod signals;
pub(crate) mod standby;
pub(crate) mod task;
pub mod timestamp;

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use trilith_session::Host;

/// The clocks and randomness of the operating system, for sessions.
#[derive(Debug)]
pub struct SystemHost(Instant);

impl SystemHost {
    /// Creates a host whose monotonic clock starts at zero now.
    pub(crate) fn new() -> Self {
        Self(Instant::now())
    }
}

impl Host for SystemHost {
    fn monotonic(&self) -> Duration {
        self.0.elapsed()
    }

    fn unix_time(&self) -> Duration {
        unix_time()
    }

    fn fill_random(&self, bytes: &mut [u8]) -> bool {
        getrandom::fill(bytes).is_ok()
    }
}

fn unix_time() -> Duration {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH);
    elapsed.unwrap_or_default()
}

pub(crate) fn unix_time_ms() -> u64 {
    unix_time().as_millis() as u64
}

/// Returns the user and system CPU time of this process in seconds, if the OS reports them.
pub fn cpu_seconds() -> Option<(f64, f64)> {
    #[cfg(target_os = "linux")]
    {
        /// Linux's `USER_HZ`, which is independent of the kernel's internal tick rate.
        const TICKS_PER_SECOND: f64 = 100.0;
        let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
        // The program name, in parentheses, may contain spaces.
        let (_, rest) = stat.rsplit_once(") ")?;
        let mut fields = rest.split(' ').skip(11);
        let mut next = || Some(fields.next()?.parse::<f64>().ok()? / TICKS_PER_SECOND);
        Some((next()?, next()?))
    }
    #[cfg(not(target_os = "linux"))]
    None
}

/// Returns the resident set size of this process, if the OS reports it.
pub fn resident_bytes() -> Option<u64> {
    if !cfg!(target_os = "linux") {
        return None;
    }
    proc_bytes("/proc/self/status", "VmRSS:")
}

/// Returns the machine's physical memory, if the OS reports it.
pub(crate) fn physical_bytes() -> Option<u64> {
    proc_bytes("/proc/meminfo", "MemTotal:")
}

/// Reads the size that follows `label` in a file under `/proc`.
fn proc_bytes(path: &str, label: &str) -> Option<u64> {
    let text = std::fs::read_to_string(path).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(label))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib * 1024)
}
