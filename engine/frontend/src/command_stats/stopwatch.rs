//! Times commands. A clock is read for every batch, so the cheaper coarse clock is used where the threshold is well above
//! its resolution.

use std::time::Duration;

use trilith_session::Hub;

use crate::Platform;

/// The lowest threshold for which the coarse clock is accurate enough.
const MIN_COARSE_THRESHOLD: Duration = Duration::from_millis(10);

/// A start time, from the cheapest clock that is accurate enough.
#[derive(Clone, Copy, Debug)]
pub enum Stopwatch {
    /// No timing is needed.
    Off,
    /// The coarse clock, in milliseconds, which may be off by a few.
    Coarse(u64),
    /// The monotonic clock, at full resolution.
    Fine(Duration),
}

impl Stopwatch {
    /// Starts a stopwatch that is accurate enough to detect durations of `limit` or more.
    pub fn start<H: Platform>(limit: Option<Duration>, hub: &Hub) -> Self {
        match limit {
            None => Self::Off,
            Some(limit) if limit >= MIN_COARSE_THRESHOLD => Self::Coarse(H::coarse_ms()),
            Some(_) => Self::Fine(hub.host().monotonic()),
        }
    }

    /// The time since the stopwatch was started.
    pub fn elapsed<H: Platform>(self, hub: &Hub) -> Duration {
        match self {
            Self::Off => Duration::ZERO,
            Self::Coarse(start_ms) => {
                Duration::from_millis(H::coarse_ms().saturating_sub(start_ms))
            }
            Self::Fine(start) => hub.host().monotonic().saturating_sub(start),
        }
    }
}
