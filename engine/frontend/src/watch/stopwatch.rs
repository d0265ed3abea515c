//! How long commands take. A clock is read for every batch of them, so a coarse one has to do where nothing depends on
//! less than its step.

use std::time::Duration;

use trilith_session::Hub;

use crate::Platform;

/// From this limit on a coarse clock is good enough.
const COARSE_FROM: Duration = Duration::from_millis(10);

/// See the module.
#[derive(Clone, Copy, Debug)]
pub enum Stopwatch {
    /// The time is not wanted.
    Off,
    /// Milliseconds, to a few.
    Coarse(u64),
    /// As exact as it gets.
    Fine(Duration),
}

impl Stopwatch {
    /// Starts one to find all that takes `limit` or longer.
    pub fn start<H: Platform>(limit: Option<Duration>, hub: &Hub) -> Self {
        match limit {
            None => Self::Off,
            Some(limit) if limit >= COARSE_FROM => Self::Coarse(H::coarse_ms()),
            Some(_) => Self::Fine(hub.host().monotonic()),
        }
    }

    /// The time since.
    pub fn elapsed<H: Platform>(self, hub: &Hub) -> Duration {
        match self {
            Self::Off => Duration::ZERO,
            Self::Coarse(began_ms) => {
                Duration::from_millis(H::coarse_ms().saturating_sub(began_ms))
            }
            Self::Fine(began) => hub.host().monotonic().saturating_sub(began),
        }
    }
}
