//! Detects process pauses, such as `SIGSTOP` or the migration of a virtual machine.
//!
//! After a pause, requests are overdue although their responses may be waiting in a socket, so they get a grace period.

/// A longer gap between two ticks counts as a pause.
pub(crate) const MAX_TICK_GAP_MS: u64 = 1_000;
/// The time allowed after a pause to find the leader and catch up.
const GRACE_PERIOD_MS: u64 = 3_000;

/// Postpones request deadlines after a process pause. Further pauses do not extend a grace period, so requests still time
/// out on a host that throttles timers.
#[derive(Default)]
pub(crate) struct PauseDetector {
    last_tick_ms: Option<u64>,
    total_ms: u64,
    grace_until_ms: u64,
}

impl PauseDetector {
    /// Returns the length of the pause since the last tick, or 0.
    pub(crate) fn tick(&mut self, now_ms: u64) -> u64 {
        let pause_ms = self.pause_since_tick_ms(now_ms);
        self.total_ms = self.recent_pauses_ms(now_ms) + pause_ms;
        if pause_ms > 0 && self.grace_until_ms <= now_ms {
            self.grace_until_ms = now_ms + GRACE_PERIOD_MS;
        }
        self.last_tick_ms = Some(now_ms);
        pause_ms
    }

    /// Returns the latest deadline that counts as expired: the current time, minus recent pauses.
    pub(crate) fn expiry_cutoff_ms(&self, now_ms: u64) -> u64 {
        // After a pause, a request may check its deadline before the next tick has recorded the pause.
        now_ms.saturating_sub(self.recent_pauses_ms(now_ms) + self.pause_since_tick_ms(now_ms))
    }

    fn recent_pauses_ms(&self, now_ms: u64) -> u64 {
        if now_ms < self.grace_until_ms {
            self.total_ms
        } else {
            0
        }
    }

    fn pause_since_tick_ms(&self, now_ms: u64) -> u64 {
        let gap_ms = now_ms.saturating_sub(self.last_tick_ms.unwrap_or(now_ms));
        if gap_ms > MAX_TICK_GAP_MS { gap_ms } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cutoffs_at_ticks<const N: usize>(times_ms: [u64; N]) -> [u64; N] {
        let mut pauses = PauseDetector::default();
        times_ms.map(|now_ms| {
            let cutoff_ms = pauses.expiry_cutoff_ms(now_ms);
            pauses.tick(now_ms);
            assert_eq!(pauses.expiry_cutoff_ms(now_ms), cutoff_ms);
            cutoff_ms
        })
    }

    #[test]
    fn deadlines_expire_despite_repeated_pauses() {
        assert_eq!(cutoffs_at_ticks([1, 60_000, 120_000]), [1, 1, 60_000]);
    }

    #[test]
    fn a_second_pause_neither_ends_nor_extends_the_grace_period() {
        let cutoffs = cutoffs_at_ticks([1, 60_000, 62_000, 63_000]);
        assert_eq!(cutoffs, [1, 1, 1, 63_000]);
    }
}
