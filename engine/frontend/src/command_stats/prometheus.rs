//! Exports the per-command statistics to Prometheus.

use std::fmt::Write;

use super::counters::{CommandStats, Totals};

/// The histogram's bucket bounds, as base-2 exponents of nanoseconds: from a microsecond to 17 seconds.
pub const BUCKET_BOUNDS: [u32; 13] = [10, 12, 14, 16, 18, 20, 22, 24, 26, 28, 30, 32, 34];

/// A per-command counter: its name, help text and accessor.
type Counter = (&'static str, &'static str, fn(&Totals) -> u64);

const COUNTERS: [Counter; 3] = [
    ("command_calls", "Calls executed, by command.", |totals| {
        totals.calls
    }),
    (
        "command_rejected",
        "Calls rejected before execution, by command.",
        |totals| totals.rejected,
    ),
    (
        "command_failed",
        "Calls that were executed and returned an error, by command.",
        |totals| totals.failed,
    ),
];

const DURATION: &str = "trilith_command_duration_seconds";

impl CommandStats {
    /// Renders the counters and the latency histogram in Prometheus's text format.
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
            let label = format!("command=\"{command}\"");
            let (count, sum_s) = (totals.samples, totals.total_ns as f64 / 1e9);
            let bounds = BUCKET_BOUNDS.map(|bits| ((1_u64 << bits) as f64 / 1e9).to_string());
            let buckets = bounds.into_iter().zip(totals.cumulative_counts);
            for (bound, count) in buckets.chain([("+Inf".to_owned(), count)]) {
                let _ = writeln!(page, "{DURATION}_bucket{{{label},le=\"{bound}\"}} {count}");
            }
            let _ = writeln!(page, "{DURATION}_sum{{{label}}} {sum_s}");
            let _ = writeln!(page, "{DURATION}_count{{{label}}} {count}");
        }
        page
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use trilith_redis::command::table::find;

    use super::super::counters::Counts;
    use super::*;

    #[test]
    fn each_command_has_its_counters_and_its_histogram() {
        let stats = CommandStats::default();
        let args = [Bytes::from("CONFIG"), Bytes::from("GET")];
        let id = trilith_session::CommandId::new(find(b"config").unwrap(), &args);
        let mut counts = Counts {
            calls: 3,
            rejected: 1,
            failed: 2,
        };
        stats.add(id, counts, Duration::from_nanos(1_500));
        (counts.calls, counts.rejected) = (1, 0);
        stats.add(id, counts, Duration::from_secs(60));
        let page = stats.metrics();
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
    fn unused_commands_are_not_exported() {
        let page = CommandStats::default().metrics();
        assert!(page.lines().all(|line| line.starts_with('#')), "{page}");
    }
}
