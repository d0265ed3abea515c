//! Delays the return of leadership to a preferred leader that fails repeatedly (rule 20). Every leader failure interrupts
//! writes, so a node in a crash loop must not regain its ranges at each start.

/// The probation period after a second failure. It doubles with each further failure.
const INITIAL_PROBATION_MS: u64 = 5_000;
const MAX_PROBATION_MS: u64 = 600_000;
/// The failure count is reset once a member has been eligible to lead for this long after its probation.
const FAILURE_COUNT_RESET_MS: u64 = 600_000;

/// The recent failures of another member.
#[derive(Debug, Default)]
pub(super) struct Probation {
    pub failure_count: u32,
    /// The time since which the member has been reachable and eligible to lead.
    leader_eligible_since_ms: Option<u64>,
}

impl Probation {
    /// Records that the member is reachable and eligible to lead. Returns whether a probation period starts.
    pub fn record_leader_eligible(&mut self, now_ms: u64) -> bool {
        let has_returned = self.leader_eligible_since_ms.is_none();
        let since_ms = *self.leader_eligible_since_ms.get_or_insert(now_ms);
        if now_ms >= since_ms + self.duration_ms() + FAILURE_COUNT_RESET_MS {
            self.failure_count = 0;
        }
        has_returned && self.duration_ms() > 0
    }

    /// Records that the member is unreachable or ineligible to lead. A graceful shutdown is not a failure.
    pub fn record_unavailable(&mut self, is_failure: bool) {
        if self.leader_eligible_since_ms.take().is_some() && is_failure {
            self.failure_count += 1;
        }
    }

    pub fn is_on_probation(&self, now_ms: u64) -> bool {
        now_ms < self.leader_eligible_since_ms.unwrap_or(now_ms) + self.duration_ms()
    }

    pub fn duration_ms(&self) -> u64 {
        let doublings = self.failure_count.checked_sub(2);
        doublings.map_or(0, |count| {
            (INITIAL_PROBATION_MS << count.min(16)).min(MAX_PROBATION_MS)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probation_begins_with_the_second_failure_and_doubles_up_to_ten_minutes() {
        let mut probation = Probation::default();
        let mut fail = |_| {
            probation.record_leader_eligible(0);
            probation.record_unavailable(true);
            probation.record_unavailable(true);
            probation.duration_ms() / 1000
        };
        let waits = Vec::from_iter((0..11).map(&mut fail));
        assert_eq!(waits, [0, 5, 10, 20, 40, 80, 160, 320, 600, 600, 600]);
    }

    #[test]
    fn planned_stops_do_not_count_and_the_failure_count_resets() {
        let mut probation = Probation::default();
        for is_failure in [true, false, false, true] {
            assert!(!probation.record_leader_eligible(0));
            probation.record_unavailable(is_failure);
        }
        assert!(probation.record_leader_eligible(1_000));
        assert!(probation.is_on_probation(5_999) && !probation.is_on_probation(6_000));
        probation.record_leader_eligible(606_000);
        assert_eq!(probation.failure_count, 0);
    }
}
