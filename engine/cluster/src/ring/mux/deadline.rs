//! Deadlines of forwarded writes, in the monotonic clock of the leader that appends them (rule 17).
//!
//! A node samples its peers' clocks from their health reports. The unknown delay of a report only makes the derived
//! deadlines earlier.

use serde::{Deserialize, Serialize};

/// The bound on drift: one monotonic clock is assumed to run at most 1/100 slower than another.
const MAX_DRIFT_DIVISOR: u64 = 100;

/// The time from which a request must no longer be appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deadline {
    /// The random id of the process whose clock applies. Each process's clock has a different origin.
    pub token: u64,
    /// The deadline, in that process's monotonic clock.
    pub at_ms: u64,
}

impl Deadline {
    /// Returns the deadline in the clock of the process `token`, or 0 (expired) if it was set for another process.
    pub(super) fn for_process(self, token: u64) -> u64 {
        if self.token == token { self.at_ms } else { 0 }
    }
}

/// A reading of another node's monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerClock {
    /// The random id of the peer's process.
    pub token: u64,
    /// The peer's clock when it sent the reading.
    pub sent_ms: u64,
    /// This node's clock when the reading arrived.
    pub received_ms: u64,
}

impl PeerClock {
    /// Converts `local_ms` to a deadline that expires on the peer no later than it does locally.
    pub(super) fn deadline(&self, local_ms: u64) -> Deadline {
        let remaining_ms = local_ms.checked_sub(self.received_ms);
        let allow_for_drift = |ms: u64| ms - ms.div_ceil(MAX_DRIFT_DIVISOR);
        let at_ms = remaining_ms.map(|ms| self.sent_ms.saturating_add(allow_for_drift(ms)));
        Deadline {
            token: self.token,
            at_ms: at_ms.unwrap_or(0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLOCK: PeerClock = PeerClock {
        token: 7,
        sent_ms: 90_000,
        received_ms: 1_000,
    };

    #[test]
    fn deadline_allows_for_drift_and_is_valid_for_one_process() {
        let deadline = CLOCK.deadline(6_000);
        assert_eq!(deadline.for_process(7), 94_950);
        assert_eq!(deadline.for_process(8), 0);
    }

    #[test]
    fn deadline_before_the_clock_reading_is_expired() {
        assert_eq!(CLOCK.deadline(999).for_process(7), 0);
    }
}
