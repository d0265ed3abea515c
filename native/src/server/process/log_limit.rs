//! Rate-limits log messages that any client can trigger, so that they cannot flood the log.

use std::time::{Duration, Instant};

/// The initial interval between two messages about the same event.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// The interval doubles up to this limit while the event keeps occurring.
const MAX_INTERVAL: Duration = Duration::from_secs(60);

/// Exponential backoff for one kind of log message.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogThrottle {
    last_logged: Option<Instant>,
    interval: Duration,
}

impl LogThrottle {
    /// Returns whether the message may be logged at `now`, and if so, records that it was.
    pub(crate) fn is_due(&mut self, now: Instant) -> bool {
        let elapsed = self.last_logged.map(|last| now.duration_since(last));
        if elapsed.is_some_and(|elapsed| elapsed < self.interval) {
            return false;
        }
        let is_new_burst = elapsed.is_none_or(|elapsed| elapsed > MAX_INTERVAL + self.interval);
        self.interval = match is_new_burst {
            true => MIN_INTERVAL,
            false => (self.interval * 2).min(MAX_INTERVAL),
        };
        self.last_logged = Some(now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recurring_message_backs_off_exponentially() {
        let mut limit = LogThrottle::default();
        let start = Instant::now();
        let hour = (0..36_000).map(|tenth| start + Duration::from_millis(100 * tenth));
        let logged = hour.filter(|now| limit.is_due(*now)).count();
        assert!((60..70).contains(&logged), "{logged}");
        // A quiet period resets the interval.
        let later = start + Duration::from_secs(2 * 3600);
        assert!(limit.is_due(later));
        assert!(!limit.is_due(later + MIN_INTERVAL / 2));
        assert!(limit.is_due(later + MIN_INTERVAL));
    }
}
