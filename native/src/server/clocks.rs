//! Whether this node's clock agrees with the others'. One that does not leads no ranges, which looks like idleness
//! unless it is reported.

use std::fmt::Display;
use std::time::{Duration, Instant};

/// As far as clocks may differ, in milliseconds: the ring gives no ranges to a node whose clock is further off.
pub(crate) const APART_MS: u64 = 500;

/// A clock is off once it has been for so long: a sign of life may have been late.
const OFF_LEAST: Duration = Duration::from_secs(5);
/// How often the warning is repeated.
const AGAIN_AFTER: Duration = Duration::from_secs(3600);

/// That a clock is off the others', by how much it is ahead, and what to do.
pub(crate) fn of_clock(whose: impl Display, ahead_ms: i64) -> String {
    let way = if ahead_ms > 0 { "ahead of" } else { "behind" };
    let seconds = ahead_ms.unsigned_abs() as f64 / 1e3;
    format!(
        "{whose} clock is {seconds:.1} s {way} the other nodes; the node cannot lead ranges until the skew is at \
         most {APART_MS} ms; check that NTP is running on its host"
    )
}

/// Decides when a skewed clock is logged.
#[derive(Default)]
pub struct SkewWarning {
    off_since: Option<Instant>,
    last: Option<Instant>,
}

impl SkewWarning {
    /// Whether the clock has been skewed for long enough to be reported.
    pub fn is_raised(&self) -> bool {
        self.last.is_some()
    }

    /// The message to log, if any, for a clock that is so far ahead now.
    pub fn check(&mut self, ahead_ms: i64, now: Instant) -> Option<String> {
        if ahead_ms.unsigned_abs() <= APART_MS {
            let was_told = self.last.is_some();
            *self = Self::default();
            return was_told
                .then(|| "this node's clock is back in sync with the other nodes".to_owned());
        }
        let since = *self.off_since.get_or_insert(now);
        let is_due = self.last.is_none_or(|last| now >= last + AGAIN_AFTER);
        if now < since + OFF_LEAST || !is_due {
            return None;
        }
        self.last = Some(now);
        Some(of_clock("this node's", ahead_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_is_off_is_told_once_an_hour_and_when_it_agrees_again() {
        let began = Instant::now();
        let mut warning = SkewWarning::default();
        let mut told = Vec::new();
        for second in 0..8_000 {
            let ahead_ms = match second {
                // A sign of life that was late.
                10..12 => -3_000,
                100..7_500 => -60_000,
                _ => 400,
            };
            let text = warning.check(ahead_ms, began + Duration::from_secs(second));
            told.extend(text.map(|text| (second, text)));
        }
        let seconds: Vec<_> = told.iter().map(|(second, _)| *second).collect();
        assert_eq!(seconds, [105, 3_705, 7_305, 7_500]);
        let text = &told[0].1;
        assert!(
            text.starts_with(
                "this node's clock is 60.0 s behind the other nodes; the node cannot lead"
            ),
            "{text}"
        );
        assert!(told[3].1.ends_with("back in sync with the other nodes"));
    }
}
