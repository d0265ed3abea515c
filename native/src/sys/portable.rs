//! What only Linux does: here each says that it cannot, and the caller has another way.

use std::fs::File;
use std::io;
use std::time::Duration;

/// Never from the cache alone.
pub(crate) fn read_cached(_file: &File, _offset: u64, _len: usize) -> io::Result<Option<Vec<u8>>> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Space is not set aside.
pub(crate) fn preallocate(_file: &File, _offset: u64, _len: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// The system writes back when it sees fit.
pub(crate) fn start_writeback(_file: &File, _offset: u64, _len: u64) {}

/// The system evicts pages when it sees fit.
pub(crate) fn evict_pages(_file: &File, _offset: u64, _len: u64) {}

/// Not known.
pub(crate) fn boot_id() -> Option<u128> {
    None
}

/// Milliseconds since the Unix epoch.
pub(crate) fn coarse_wall_ms() -> u64 {
    use std::time::SystemTime;
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    since.map_or(0, |time| time.as_millis() as u64)
}

/// Not asked for.
pub(crate) fn advise_huge(_start: *const u8, _bytes: usize) {}

/// Nothing is known to be done ahead here.
pub(crate) fn populate(_start: *const u8, _bytes: usize) {}

/// They stay with the process.
///
/// # Safety
/// There is nothing to it.
pub(crate) unsafe fn release(_start: *const u8, _bytes: usize) {}

/// Threads are all alike.
pub(crate) fn set_background(_is_background: bool) {}

/// Not counted.
pub(crate) enum SchedStat {}

impl SchedStat {
    pub(crate) fn of_this_thread() -> Option<Self> {
        None
    }

    pub(crate) fn read(&self) -> Option<(Duration, Duration)> {
        match *self {}
    }
}

/// A child does not end with this thread: the code that starts it has to end it.
#[cfg(all(unix, feature = "operate"))]
pub(crate) fn end_with_this_thread(_command: &mut std::process::Command) {}

/// Not possible for a single file.
pub(crate) fn skip_access_times(_file: &File) {}

/// Whether the peer has closed its side of a non-blocking socket. That shows only once all of its input has been read.
#[cfg(feature = "server")]
pub(crate) fn has_hung_up(socket: &socket2::SockRef<'_>) -> bool {
    match socket.peek(&mut [std::mem::MaybeUninit::uninit()]) {
        Ok(count) => count == 0,
        Err(error) => error.kind() == io::ErrorKind::ConnectionReset,
    }
}
