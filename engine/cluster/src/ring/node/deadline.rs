//! The deadlines of forwarded writes, by the monotonic clock of the node that is to append them (rule 17).
//!
//! A node learns another's clock from its health reports. A report takes an unknown time to arrive, which only makes the
//! deadlines that are derived from it earlier.

use serde::{Deserialize, Serialize};

/// A monotonic clock is assumed to run slower than another by at most one part in this many.
const MAX_DRIFT_SHARE: u64 = 100;

/// The time from which a request must no longer be appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deadline {
    /// The token of the process whose clock is meant. The clock of another process has another origin.
    pub token: u64,
    /// The time by that clock.
    pub at_ms: u64,
}

impl Deadline {
    /// The deadline by the clock of the process with this token. It has passed if it was meant for another.
    pub(super) fn for_process(self, token: u64) -> u64 {
        if self.token == token { self.at_ms } else { 0 }
    }
}

/// A reading of another node's monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerClock {
    /// The token of its process.
    pub token: u64,
    /// Its clock when it sent the reading.
    pub sent_ms: u64,
    /// This node's clock when the reading arrived.
    pub received_ms: u64,
}

impl PeerClock {
    /// A deadline that passes at the other node no later than `own_ms` does here.
    pub(super) fn deadline(&self, own_ms: u64) -> Deadline {
        let left_ms = own_ms.checked_sub(self.received_ms);
        let at_ms = left_ms.map(|ms| {
            self.sent_ms
                .saturating_add(ms - ms.div_ceil(MAX_DRIFT_SHARE))
        });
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
    fn a_deadline_allows_for_drift_and_binds_one_process() {
        let deadline = CLOCK.deadline(6_000);
        assert_eq!(
            (deadline.for_process(7), deadline.for_process(8)),
            (94_950, 0)
        );
    }

    #[test]
    fn a_deadline_before_the_reading_has_passed() {
        assert_eq!(CLOCK.deadline(999).for_process(7), 0);
    }
}
