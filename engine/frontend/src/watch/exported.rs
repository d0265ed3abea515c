//! What was counted of each command, for Prometheus.

use std::fmt::Write;

use super::calls::{Calls, Totals};

/// Bounds of the histogram: 2 to the power of so many nanoseconds, from a microsecond to 17 seconds.
pub const BOUNDS: [u32; 13] = [10, 12, 14, 16, 18, 20, 22, 24, 26, 28, 30, 32, 34];

/// A counter of each command.
type Counter = (&'static str, &'static str, fn(&Totals) -> u64);

const COUNTERS: [Counter; 3] = [
    ("command_calls", "Calls executed, by command.", |all| {
        all.calls
    }),
    (
        "command_rejected",
        "Calls rejected before execution, by command.",
        |all| all.rejected,
    ),
    (
        "command_failed",
        "Calls that were executed and returned an error, by command.",
        |all| all.failed,
    ),
];

const DURATION: &str = "trilith_command_duration_seconds";

impl Calls {
    /// The counters and the histogram of how long commands take, in Prometheus's text format.
    pub fn metrics(&self) -> String {
        // Writing to a String cannot fail.
        let mut page = String::new();
        let all: Vec<(&str, Totals)> = self.totals().collect();
        for (name, help, value) in COUNTERS {
            let name = format!("trilith_{name}_total");
            let _ = writeln!(page, "# HELP {name} {help}\n# TYPE {name} counter");
            for (command, totals) in &all {
                let _ = writeln!(page, "{name}{{command=\"{command}\"}} {}", value(totals));
            }
        }
        let _ = writeln!(
            page,
            "# HELP {DURATION} Command latency, by command.\n# TYPE {DURATION} histogram"
        );
        for (command, totals) in all.iter().filter(|(_, totals)| totals.calls > 0) {
            let bounds = BOUNDS.map(|bits| ((1_u64 << bits) as f64 / 1e9).to_string());
            let bounds = bounds.into_iter().zip(totals.below);
            for (bound, count) in bounds.chain([("+Inf".to_owned(), totals.timed)]) {
                let _ = writeln!(
                    page,
                    "{DURATION}_bucket{{command=\"{command}\",le=\"{bound}\"}} {count}"
                );
            }
            let took_s = totals.took_ns as f64 / 1e9;
            let _ = writeln!(page, "{DURATION}_sum{{command=\"{command}\"}} {took_s}");
            let _ = writeln!(
                page,
                "{DURATION}_count{{command=\"{command}\"}} {}",
                totals.timed
            );
        }
        page
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use trilith_redis::command::table::find;

    use super::super::calls::Counts;
    use super::*;

    #[test]
    fn each_command_has_its_counters_and_its_histogram() {
        let calls = Calls::default();
        let words = [Bytes::from("CONFIG"), Bytes::from("GET")];
        let which = trilith_session::CommandId::new(find(b"config").unwrap(), &words);
        let mut counts = Counts {
            calls: 3,
            rejected: 1,
            failed: 2,
        };
        calls.add(which, counts, Duration::from_nanos(1_500));
        (counts.calls, counts.rejected) = (1, 0);
        calls.add(which, counts, Duration::from_secs(60));
        let page = calls.metrics();
        for line in [
            "trilith_command_calls_total{command=\"config|get\"} 4",
            "trilith_command_rejected_total{command=\"config|get\"} 1",
            "trilith_command_failed_total{command=\"config|get\"} 4",
            "trilith_command_duration_seconds_bucket{command=\"config|get\",le=\"0.000001024\"} 0",
            "trilith_command_duration_seconds_bucket{command=\"config|get\",le=\"0.000004096\"} 3",
            "trilith_command_duration_seconds_bucket{command=\"config|get\",le=\"17.179869184\"} 3",
            "trilith_command_duration_seconds_bucket{command=\"config|get\",le=\"+Inf\"} 4",
            "trilith_command_duration_seconds_count{command=\"config|get\"} 4",
            "trilith_command_duration_seconds_sum{command=\"config|get\"} 60.0000045",
        ] {
            assert!(page.lines().any(|found| found == line), "{line}\n{page}");
        }
    }

    #[test]
    fn commands_that_nobody_has_sent_take_no_lines() {
        let page = Calls::default().metrics();
        assert!(page.lines().all(|line| line.starts_with('#')), "{page}");
    }
}
