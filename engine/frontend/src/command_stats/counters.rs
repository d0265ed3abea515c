//! Call counts, failures and latencies of each command: INFO commandstats and latencystats.
//!
//! Each connection counts a pipeline locally (`pipeline.rs`) and then adds it here, to its thread's own stripe.

use std::fmt::Write;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use trilith_redis::command::Reply;
use trilith_session::CommandId;
use trilith_store::striped::Striped;

use super::histogram::Histogram;
use super::prometheus::BUCKET_BOUNDS;
use crate::live_settings::Percentiles;

/// The counters and latency histograms of all commands.
#[derive(Debug)]
pub struct CommandStats {
    rows: Box<[Row]>,
    /// `latency-tracking`: whether latencies are added to the histograms.
    tracks_latency: AtomicBool,
}

#[derive(Debug)]
struct Row {
    /// The command's name, such as `get` or `config|get`.
    name: String,
    /// Allocated on the command's first call, because most commands are never called.
    counters: OnceLock<Box<Striped<CommandCounters>>>,
}

#[derive(Debug, Default)]
struct CommandCounters {
    calls: AtomicU64,
    rejected: AtomicU64,
    failed: AtomicU64,
    total_ns: AtomicU64,
    /// The part of `total_ns` that is not in the histogram.
    untracked_ns: AtomicU64,
    histogram: Histogram,
}

/// Sums one counter over all stripes.
fn sum(counters: &Striped<CommandCounters>, field: fn(&CommandCounters) -> &AtomicU64) -> u64 {
    let stripes = counters.stripes();
    stripes.map(|stripe| field(stripe).load(Relaxed)).sum()
}

/// The increments to one command's counters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub calls: u32,
    /// Commands rejected before execution.
    pub rejected: u32,
    /// Calls that returned an error.
    pub failed: u32,
}

/// The totals of one command over all threads.
#[derive(Clone, Copy, Debug)]
pub struct Totals {
    pub calls: u64,
    pub rejected: u64,
    pub failed: u64,
    /// The sum of the latencies in the histogram.
    pub total_ns: u64,
    /// The number of latencies below each of [`BUCKET_BOUNDS`].
    pub cumulative_counts: [u64; BUCKET_BOUNDS.len()],
    /// The number of latencies in the histogram.
    pub samples: u64,
}

impl Default for CommandStats {
    fn default() -> Self {
        let row = |id: CommandId| Row {
            name: id.name(),
            counters: OnceLock::new(),
        };
        Self {
            rows: CommandId::all().map(row).collect(),
            tracks_latency: AtomicBool::new(true),
        }
    }
}

impl CommandStats {
    /// Adds calls of a command, each of which took `latency`.
    pub fn add(&self, id: CommandId, counts: Counts, latency: Duration) {
        let counters = self.rows[id.index()].counters.get_or_init(Box::default);
        let counters = counters.local();
        if counts.calls > 0 {
            let calls = u64::from(counts.calls);
            let latency_ns = u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX);
            let total_ns = latency_ns.saturating_mul(calls);
            counters.calls.fetch_add(calls, Relaxed);
            counters.total_ns.fetch_add(total_ns, Relaxed);
            if self.tracks_latency.load(Relaxed) {
                counters.histogram.add(latency_ns, calls);
            } else {
                counters.untracked_ns.fetch_add(total_ns, Relaxed);
            }
        }
        if counts.rejected + counts.failed > 0 {
            counters.rejected.fetch_add(counts.rejected.into(), Relaxed);
            counters.failed.fetch_add(counts.failed.into(), Relaxed);
        }
    }

    /// Applies `latency-tracking`.
    pub fn track_latency(&self, is_on: bool) {
        self.tracks_latency.store(is_on, Relaxed);
    }

    /// Resets all counters, for CONFIG RESETSTAT.
    pub fn reset(&self) {
        let used = self.rows.iter().filter_map(|row| row.counters.get());
        for counters in used.flat_map(|counters| counters.stripes()) {
            for count in [
                &counters.calls,
                &counters.rejected,
                &counters.failed,
                &counters.total_ns,
                &counters.untracked_ns,
            ] {
                count.store(0, Relaxed);
            }
            counters.histogram.reset();
        }
    }

    /// Returns the totals of each command that has been called.
    pub fn totals(&self) -> impl Iterator<Item = (&str, Totals)> {
        self.rows.iter().filter_map(|row| {
            let counters = row.counters.get()?;
            let histograms = counters.stripes().map(|stripe| &stripe.histogram);
            let (cumulative_counts, samples) =
                Histogram::cumulative_counts(histograms, BUCKET_BOUNDS);
            let totals = Totals {
                calls: sum(counters, |stripe| &stripe.calls),
                rejected: sum(counters, |stripe| &stripe.rejected),
                failed: sum(counters, |stripe| &stripe.failed),
                total_ns: sum(counters, |stripe| &stripe.total_ns)
                    .saturating_sub(sum(counters, |stripe| &stripe.untracked_ns)),
                cumulative_counts,
                samples,
            };
            Some((row.name.as_str(), totals))
        })
    }

    /// Renders the `Commandstats` section of INFO: a line for each command that has been called.
    pub fn commandstats(&self) -> String {
        self.lines(|name, counters, text| {
            let calls = sum(counters, |stripe| &stripe.calls);
            let rejected = sum(counters, |stripe| &stripe.rejected);
            if calls + rejected == 0 {
                return Ok(());
            }
            let total_us = sum(counters, |stripe| &stripe.total_ns) / 1_000;
            let failed = sum(counters, |stripe| &stripe.failed);
            let mean_us = total_us as f64 / calls.max(1) as f64;
            write!(
                text,
                "cmdstat_{name}:calls={calls},usec={total_us},usec_per_call={mean_us:.2},rejected_calls={rejected},failed_calls={failed}\r\n"
            )
        })
    }

    /// Renders the `Latencystats` section of INFO: a line for each timed command, while `latency-tracking` is on.
    pub fn latencystats(&self, Percentiles(percentiles): &Percentiles) -> String {
        if !self.tracks_latency.load(Relaxed) {
            return String::new();
        }
        let fractions: Vec<_> = percentiles.iter().map(|percent| percent / 100.0).collect();
        self.lines(|name, counters, text| {
            let histograms = counters.stripes().map(|stripe| &stripe.histogram);
            let Some(quantiles_ns) = Histogram::quantiles(histograms, &fractions) else {
                return Ok(());
            };
            let values = (percentiles.iter().zip(quantiles_ns))
                .map(|(percent, ns)| format!("p{percent}={:.3}", ns as f64 / 1e3));
            let values = Vec::from_iter(values).join(",");
            write!(text, "latency_percentiles_usec_{name}:{values}\r\n")
        })
    }

    /// Executes LATENCY HISTOGRAM: the cumulative call counts in Redis's buckets, for the named commands and their
    /// subcommands, or for all if `names` is empty.
    pub fn histograms(&self, names: &[Bytes]) -> Reply {
        let is_requested = |row: &&Row| {
            let command = row.name.split('|').next().unwrap_or_default();
            let is_named = |name: &Bytes| {
                name.eq_ignore_ascii_case(row.name.as_bytes())
                    || name.eq_ignore_ascii_case(command.as_bytes())
            };
            names.is_empty() || names.iter().any(is_named)
        };
        let number = |number: u64| Reply::Int(i64::try_from(number).unwrap_or(i64::MAX));
        let histogram = |row: &Row| {
            let stripes = row.counters.get()?.stripes();
            let buckets = Histogram::redis_buckets(stripes.map(|counters| &counters.histogram));
            let (_, calls) = *buckets.last()?;
            let pair = |(us, count)| (number(us), number(count));
            let buckets = Reply::Map(buckets.into_iter().map(pair).collect());
            let pairs = vec![
                (Reply::fixed("calls"), number(calls)),
                (Reply::fixed("histogram_usec"), buckets),
            ];
            Some((Reply::text(row.name.as_str()), Reply::Map(pairs)))
        };
        let rows = self.rows.iter().filter(is_requested);
        Reply::Map(rows.filter_map(histogram).collect())
    }

    fn lines(
        &self,
        line: impl Fn(&str, &Striped<CommandCounters>, &mut String) -> std::fmt::Result,
    ) -> String {
        let mut text = String::new();
        for row in &self.rows {
            if let Some(counters) = row.counters.get() {
                // Writing to a String cannot fail.
                let _ = line(&row.name, counters, &mut text);
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use trilith_redis::command::table::find;
    use trilith_redis::command::testing::split_args;

    use super::*;

    fn command_id(line: &str) -> CommandId {
        let args = split_args(line);
        CommandId::new(find(&args[0]).unwrap(), &args)
    }

    #[test]
    fn commands_and_subcommands_have_rows_of_their_own() {
        let stats = CommandStats::default();
        let name = |line| stats.rows[command_id(line).index()].name.as_str();
        assert_eq!(name("GET k"), "get");
        assert_eq!(name("wait 1 1"), "wait");
        assert_eq!(name("ACL Cat"), "acl|cat");
        assert_eq!(name("SLOWLOG reset"), "slowlog|reset");
        assert_eq!(name("CONFIG nope"), "config");
        assert_eq!(name("PING get"), "ping");
    }

    #[test]
    fn output_has_the_format_of_redis() {
        let stats = CommandStats::default();
        let counts = Counts {
            calls: 3,
            rejected: 1,
            failed: 2,
        };
        stats.add(command_id("SET k v"), counts, Duration::from_micros(5));
        assert_eq!(
            stats.commandstats(),
            "cmdstat_set:calls=3,usec=15,usec_per_call=5.00,rejected_calls=1,failed_calls=2\r\n"
        );
        let latency = stats.latencystats(&Percentiles::default());
        assert!(
            latency.starts_with("latency_percentiles_usec_set:p50=5."),
            "{latency}"
        );
        let Reply::Map(histograms) = stats.histograms(&["SET".into(), "nope".into()]) else {
            panic!("not a map");
        };
        let text = format!("{histograms:?}");
        assert_eq!(histograms.len(), 1);
        // Three calls of 5 microseconds fall into the bucket of 8.
        assert!(text.contains("[(Int(8), Int(3))]"), "{text}");
        assert_eq!(stats.histograms(&["get".into()]), Reply::Map(Vec::new()));
        stats.reset();
        assert_eq!(stats.commandstats(), "");
        assert_eq!(stats.latencystats(&Percentiles::default()), "");
        assert_eq!(stats.histograms(&[]), Reply::Map(Vec::new()));
    }
}
