//! Warnings about clock skew between nodes. A node with a skewed clock leads no ranges, and would appear merely idle
//! without a warning.

use std::fmt::Display;
use std::time::{Duration, Instant};

/// The ring assigns no leadership to a node whose clock deviates by more than this.
pub(crate) const MAX_CLOCK_SKEW_MS: u64 = 500;

/// Skew is reported only after lasting this long, because a delayed heartbeat also appears as skew.
const MIN_SKEW_DURATION: Duration = Duration::from_secs(5);
const WARNING_INTERVAL: Duration = Duration::from_secs(3600);

/// Formats the warning for a clock that is `offset_ms` ahead of the other nodes, including the remedy.
pub(crate) fn skew_message(owner: impl Display, offset_ms: i64) -> String {
    let direction = if offset_ms > 0 { "ahead of" } else { "behind" };
    let seconds = offset_ms.unsigned_abs() as f64 / 1e3;
    format!(
        "{owner} clock is {seconds:.1} s {direction} the other nodes; the node cannot lead ranges until the skew is at \
         most {MAX_CLOCK_SKEW_MS} ms; check that NTP is running on its host"
    )
}

/// Decides when a skewed clock is logged.
#[derive(Default)]
pub struct SkewWarning {
    skewed_since: Option<Instant>,
    last_logged: Option<Instant>,
}

impl SkewWarning {
    /// Whether the clock has been skewed for long enough to be reported.
    pub fn is_raised(&self) -> bool {
        self.last_logged.is_some()
    }

    /// Records the clock's current offset from the other nodes, and returns a message if one is due.
    pub fn check(&mut self, offset_ms: i64, now: Instant) -> Option<String> {
        if offset_ms.unsigned_abs() <= MAX_CLOCK_SKEW_MS {
            let was_logged = self.last_logged.is_some();
            *self = Self::default();
            return was_logged
                .then(|| "this node's clock is back in sync with the other nodes".to_owned());
        }
        let since = *self.skewed_since.get_or_insert(now);
        let is_recent = |logged_at| now < logged_at + WARNING_INTERVAL;
        if now < since + MIN_SKEW_DURATION || self.last_logged.is_some_and(is_recent) {
            return None;
        }
        self.last_logged = Some(now);
        Some(skew_message("this node's", offset_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skew_is_logged_hourly_and_when_it_ends() {
        let start = Instant::now();
        let mut warning = SkewWarning::default();
        let mut messages = Vec::new();
        for second in 0..8_000 {
            let offset_ms = match second {
                // A delayed heartbeat.
                10..12 => -3_000,
                100..7_500 => -60_000,
                _ => 400,
            };
            let text = warning.check(offset_ms, start + Duration::from_secs(second));
            messages.extend(text.map(|text| (second, text)));
        }
        let seconds: Vec<_> = messages.iter().map(|(second, _)| *second).collect();
        assert_eq!(seconds, [105, 3_705, 7_305, 7_500]);
        let text = &messages[0].1;
        let expected = "this node's clock is 60.0 s behind the other nodes; the node cannot lead";
        assert!(text.starts_with(expected), "{text}");
        assert!(messages[3].1.ends_with("back in sync with the other nodes"));
    }
}
