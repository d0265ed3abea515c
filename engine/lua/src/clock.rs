//! Clocks for the time limits and `os.clock`.

use std::time::Duration;

#[cfg(target_os = "unknown")]
static HOST_CLOCK: std::sync::OnceLock<fn() -> Duration> = std::sync::OnceLock::new();

/// Supplies the monotonic clock that `wasm32-unknown-unknown` lacks. Call it before compiling or running a script.
///
/// `clock` returns the real time since any fixed moment, and must advance while a script runs. Later calls are ignored.
#[cfg(target_os = "unknown")]
pub fn set_clock(clock: fn() -> Duration) {
    HOST_CLOCK.get_or_init(|| clock);
}

/// Returns the monotonic time since an arbitrary epoch.
#[cfg(target_os = "unknown")]
pub(super) fn now() -> Duration {
    HOST_CLOCK.get().expect("the host has called `set_clock`")()
}

/// Returns the monotonic time since an arbitrary epoch.
#[cfg(not(target_os = "unknown"))]
pub(super) fn now() -> Duration {
    use std::{sync::LazyLock, time::Instant};
    static FIRST_CALL: LazyLock<Instant> = LazyLock::new(Instant::now);
    FIRST_CALL.elapsed()
}

/// Returns the CPU time of the current thread, if the platform reports it.
pub(super) fn thread_time() -> Option<Duration> {
    #[cfg(unix)]
    {
        let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
        time.try_into().ok()
    }
    #[cfg(not(unix))]
    None
}
