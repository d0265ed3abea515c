//! Makes a preferred leader that keeps failing earn its ranges back (rule 20). Each failure of a leader interrupts writes,
//! so a node in a crash loop must not be given them at every start.

/// The wait after a second failure. It doubles with each further one.
const FIRST_WAIT_MS: u64 = 5_000;
const MAX_WAIT_MS: u64 = 600_000;
/// Failures are forgotten once a member has been fit for this long after its wait.
const FORGET_AFTER_MS: u64 = 600_000;

/// The recent failures of another member.
#[derive(Debug, Default)]
pub(super) struct Probation {
    pub failures: u32,
    /// Since when it has been reachable and fit.
    fit_since_ms: Option<u64>,
}

impl Probation {
    /// Records that the member is reachable and fit. Returns whether a wait begins.
    pub fn note_fit(&mut self, now_ms: u64) -> bool {
        let has_returned = self.fit_since_ms.is_none();
        let since_ms = *self.fit_since_ms.get_or_insert(now_ms);
        if now_ms >= since_ms + self.wait_ms() + FORGET_AFTER_MS {
            self.failures = 0;
        }
        has_returned && self.wait_ms() > 0
    }

    /// Records that the member is unreachable or unfit. A planned stop is no failure.
    pub fn note_absent(&mut self, is_failure: bool) {
        if self.fit_since_ms.take().is_some() && is_failure {
            self.failures += 1;
        }
    }

    pub fn is_waiting(&self, now_ms: u64) -> bool {
        now_ms < self.fit_since_ms.unwrap_or(now_ms) + self.wait_ms()
    }

    pub fn wait_ms(&self) -> u64 {
        let doublings = self.failures.checked_sub(2);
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
            probation.note_fit(0);
            probation.note_absent(true);
            probation.note_absent(true);
            probation.wait_ms() / 1000
        };
        let waits = Vec::from_iter((0..11).map(&mut fail));
        assert_eq!(waits, [0, 5, 10, 20, 40, 80, 160, 320, 600, 600, 600]);
    }

    #[test]
    fn planned_stops_do_not_count_and_failures_are_forgotten() {
        let mut probation = Probation::default();
        for is_failure in [true, false, false, true] {
            assert!(!probation.note_fit(0));
            probation.note_absent(is_failure);
        }
        assert!(probation.note_fit(1_000));
        assert!(probation.is_waiting(5_999) && !probation.is_waiting(6_000));
        probation.note_fit(606_000);
        assert_eq!(probation.failures, 0);
    }
}
