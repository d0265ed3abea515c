//! Delays the return of leadership to a preferred leader that fails repeatedly (rule 20). Every leader failure interrupts
//! writes, so a node in a crash loop must not regain its ranges at each start.

/// The probation period after a second failure. It doubles with each further failure.
const FIRST_WAIT_MS: u64 = 5_000;
const MAX_WAIT_MS: u64 = 600_000;
/// The failure count is reset once a member has been fit to lead for this long after its probation.
const RESET_AFTER_MS: u64 = 600_000;

/// The recent failures of another member.
#[derive(Debug, Default)]
pub(super) struct Probation {
    pub failure_count: u32,
    /// The time since which the member has been reachable and fit to lead.
    fit_since_ms: Option<u64>,
}

impl Probation {
    /// Records that the member is reachable and fit to lead. Returns whether a probation period starts.
    pub fn record_fit(&mut self, now_ms: u64) -> bool {
        let has_returned = self.fit_since_ms.is_none();
        let since_ms = *self.fit_since_ms.get_or_insert(now_ms);
        if now_ms >= since_ms + self.wait_ms() + RESET_AFTER_MS {
            self.failure_count = 0;
        }
        has_returned && self.wait_ms() > 0
    }

    /// Records that the member is unreachable or unfit. A graceful shutdown is not a failure.
    pub fn record_absent(&mut self, is_failure: bool) {
        if self.fit_since_ms.take().is_some() && is_failure {
            self.failure_count += 1;
        }
    }

    pub fn is_waiting(&self, now_ms: u64) -> bool {
        now_ms < self.fit_since_ms.unwrap_or(now_ms) + self.wait_ms()
    }

    pub fn wait_ms(&self) -> u64 {
        let doublings = self.failure_count.checked_sub(2);
        doublings.map_or(0, |count| (FIRST_WAIT_MS << count.min(16)).min(MAX_WAIT_MS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_begins_with_the_second_failure_and_doubles_up_to_ten_minutes() {
        let mut probation = Probation::default();
        let mut fail = |_| {
            probation.record_fit(0);
            probation.record_absent(true);
            probation.record_absent(true);
            probation.wait_ms() / 1000
        };
        let waits = Vec::from_iter((0..11).map(&mut fail));
        assert_eq!(waits, [0, 5, 10, 20, 40, 80, 160, 320, 600, 600, 600]);
    }

    #[test]
    fn planned_stops_do_not_count_and_the_failure_count_resets() {
        let mut probation = Probation::default();
        for is_failure in [true, false, false, true] {
            assert!(!probation.record_fit(0));
            probation.record_absent(is_failure);
        }
        assert!(probation.record_fit(1_000));
        assert!(probation.is_waiting(5_999) && !probation.is_waiting(6_000));
        probation.record_fit(606_000);
        assert_eq!(probation.failure_count, 0);
    }
}
