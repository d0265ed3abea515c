//! Fallbacks for the Linux-specific operations. Most are no-ops, or report that they are unsupported.

use std::fs::File;
use std::io;
use std::time::Duration;

/// Unsupported: reads cannot be restricted to the page cache.
pub(crate) fn read_cached(_file: &File, _offset: u64, _len: usize) -> io::Result<Option<Vec<u8>>> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Unsupported: disk space is not preallocated.
pub(crate) fn preallocate(_file: &File, _offset: u64, _len: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// No-op: writeback is left to the OS.
pub(crate) fn start_writeback(_file: &File, _offset: u64, _len: u64) {}

/// No-op: page cache eviction is left to the OS.
pub(crate) fn evict_pages(_file: &File, _offset: u64, _len: u64) {}

/// Returns `None`: no boot ID is available.
pub(crate) fn boot_id() -> Option<u128> {
    None
}

/// Returns the time since an arbitrary start. On macOS, this clock runs during sleep, and `Instant` does not.
#[cfg(unix)]
pub(crate) fn uptime() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    Duration::try_from(time).unwrap_or_default()
}

/// Returns the time since an arbitrary start. On Windows, `Instant` runs during sleep.
#[cfg(not(unix))]
pub(crate) fn uptime() -> Duration {
    static START: std::sync::LazyLock<std::time::Instant> =
        std::sync::LazyLock::new(std::time::Instant::now);
    START.elapsed()
}

/// Milliseconds since the Unix epoch.
pub(crate) fn coarse_wall_ms() -> u64 {
    use std::time::SystemTime;
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    since.map_or(0, |time| time.as_millis() as u64)
}

/// No-op: huge pages are not requested.
pub(crate) fn advise_huge(_start: *const u8, _bytes: usize) {}

/// No-op: pages are not prefaulted.
pub(crate) fn populate(_start: *const u8, _bytes: usize) {}

/// No-op: the pages are not returned to the OS.
///
/// # Safety
/// Always safe. It is `unsafe` only to match the Linux version.
pub(crate) unsafe fn release(_start: *const u8, _bytes: usize) {}

/// No-op: all threads keep the same scheduling policy.
pub(crate) fn set_background(_is_background: bool) {}

/// Uninhabited: scheduler statistics are unavailable.
pub(crate) enum SchedStat {}

impl SchedStat {
    pub(crate) fn for_current_thread() -> Option<Self> {
        None
    }

    pub(crate) fn read(&self) -> Option<(Duration, Duration)> {
        match *self {}
    }
}

/// No-op: the child outlives this thread, so the caller must terminate it.
#[cfg(all(unix, feature = "operate"))]
pub(crate) fn kill_on_parent_exit(_command: &mut std::process::Command) {}

/// No-op: access time updates cannot be disabled for a single file.
pub(crate) fn skip_access_times(_file: &File) {}

/// Whether the peer has closed its side of a non-blocking socket. Detected only once all input has been read.
#[cfg(feature = "server")]
pub(crate) fn has_hung_up(socket: &socket2::SockRef<'_>) -> bool {
    match socket.peek(&mut [std::mem::MaybeUninit::uninit()]) {
        Ok(count) => count == 0,
        Err(error) => error.kind() == io::ErrorKind::ConnectionReset,
    }
}
