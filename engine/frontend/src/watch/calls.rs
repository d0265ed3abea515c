//! How often each command was called, with what success, and how long it took: INFO commandstats and latencystats.
//!
//! Connections count by themselves what they are sent in one piece (`round.rs`) and add it here, each thread in a place
//! of its own.

use std::fmt::Write;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use trilith_redis::command::Reply;
use trilith_session::CommandId;
use trilith_store::striped::Striped;

use super::exported::BOUNDS;
use super::times::Times;
use crate::live::Percentiles;

/// See the module.
#[derive(Debug)]
pub struct Calls {
    rows: Box<[Row]>,
    /// `latency-tracking`: whether the histograms get new times.
    tracks_latency: AtomicBool,
}

#[derive(Debug)]
struct Row {
    /// `get`, or `config|get`.
    name: String,
    /// Made when it is first called: most commands never are.
    figures: OnceLock<Box<Striped<Figures>>>,
}

#[derive(Debug, Default)]
struct Figures {
    calls: AtomicU64,
    rejected: AtomicU64,
    failed: AtomicU64,
    took_ns: AtomicU64,
    /// The part of that time which is not in the histogram.
    untracked_ns: AtomicU64,
    times: Times,
}

/// What there is to add for one command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// How often it was run.
    pub calls: u32,
    /// How often it was refused before it could be run.
    pub rejected: u32,
    /// How many of its calls were answered with an error.
    pub failed: u32,
}

/// All that was counted of one command.
#[derive(Clone, Copy, Debug)]
pub struct Totals {
    pub calls: u64,
    pub rejected: u64,
    pub failed: u64,
    /// The sum of the times in the histogram.
    pub took_ns: u64,
    /// How many took less than each of the bounds.
    pub below: [u64; BOUNDS.len()],
    /// How many times there are.
    pub timed: u64,
}

impl Default for Calls {
    fn default() -> Self {
        let row = |id: CommandId| Row {
            name: id.name(),
            figures: OnceLock::new(),
        };
        Self {
            rows: CommandId::all().map(row).collect(),
            tracks_latency: AtomicBool::new(true),
        }
    }
}

impl Calls {
    /// Adds calls of a command that took so long each.
    pub fn add(&self, which: CommandId, counts: Counts, each: Duration) {
        let figures = self.rows[which.index()].figures.get_or_init(Box::default);
        let figures = figures.local();
        if counts.calls > 0 {
            let calls = u64::from(counts.calls);
            let each_ns = u64::try_from(each.as_nanos()).unwrap_or(u64::MAX);
            figures.calls.fetch_add(calls, Relaxed);
            figures
                .took_ns
                .fetch_add(each_ns.saturating_mul(calls), Relaxed);
            if self.tracks_latency.load(Relaxed) {
                figures.times.add(each_ns, calls);
            } else {
                (figures.untracked_ns).fetch_add(each_ns.saturating_mul(calls), Relaxed);
            }
        }
        if counts.rejected + counts.failed > 0 {
            figures.rejected.fetch_add(counts.rejected.into(), Relaxed);
            figures.failed.fetch_add(counts.failed.into(), Relaxed);
        }
    }

    /// Applies `latency-tracking`.
    pub fn track_latency(&self, is_on: bool) {
        self.tracks_latency.store(is_on, Relaxed);
    }

    /// CONFIG RESETSTAT.
    pub fn reset(&self) {
        let used = self.rows.iter().filter_map(|row| row.figures.get());
        for figures in used.flat_map(|figures| figures.stripes()) {
            for count in [
                &figures.calls,
                &figures.rejected,
                &figures.failed,
                &figures.took_ns,
                &figures.untracked_ns,
            ] {
                count.store(0, Relaxed);
            }
            figures.times.reset();
        }
    }

    /// All that was counted of each command that was sent.
    pub fn totals(&self) -> impl Iterator<Item = (&str, Totals)> {
        let used = self
            .rows
            .iter()
            .filter_map(|row| Some((row, row.figures.get()?)));
        used.map(|(row, figures)| {
            let sum = |of: fn(&Figures) -> &AtomicU64| -> u64 {
                figures
                    .stripes()
                    .map(|figures| of(figures).load(Relaxed))
                    .sum()
            };
            let (below, timed) = Times::below(figures.stripes().map(|all| &all.times), BOUNDS);
            let totals = Totals {
                calls: sum(|all| &all.calls),
                rejected: sum(|all| &all.rejected),
                failed: sum(|all| &all.failed),
                took_ns: sum(|all| &all.took_ns).saturating_sub(sum(|all| &all.untracked_ns)),
                below,
                timed,
            };
            (row.name.as_str(), totals)
        })
    }

    /// INFO's section `Commandstats`: a line for each command that was sent.
    pub fn commandstats(&self) -> String {
        self.lines(|name, figures, text| {
            let sum = |of: fn(&Figures) -> &AtomicU64| -> u64 {
                figures.stripes().map(|figures| of(figures).load(Relaxed)).sum()
            };
            let (calls, rejected) = (sum(|all| &all.calls), sum(|all| &all.rejected));
            if calls + rejected == 0 {
                return Ok(());
            }
            let (took_us, failed) = (sum(|all| &all.took_ns) / 1_000, sum(|all| &all.failed));
            let each_us = took_us as f64 / calls.max(1) as f64;
            write!(
                text,
                "cmdstat_{name}:calls={calls},usec={took_us},usec_per_call={each_us:.2},rejected_calls={rejected},failed_calls={failed}\r\n"
            )
        })
    }

    /// INFO's section `Latencystats`: a line for each command that was timed, while `latency-tracking` is on.
    pub fn latencystats(&self, Percentiles(percentiles): &Percentiles) -> String {
        if !self.tracks_latency.load(Relaxed) {
            return String::new();
        }
        let shares: Vec<_> = percentiles.iter().map(|percent| percent / 100.0).collect();
        self.lines(|name, figures, text| {
            let Some(within_ns) = Times::within(figures.stripes().map(|all| &all.times), &shares)
            else {
                return Ok(());
            };
            let percentiles = (percentiles.iter().zip(within_ns))
                .map(|(percent, ns)| format!("p{percent}={:.3}", ns as f64 / 1e3))
                .collect::<Vec<_>>();
            write!(
                text,
                "latency_percentiles_usec_{name}:{}\r\n",
                percentiles.join(",")
            )
        })
    }

    /// LATENCY HISTOGRAM: of the commands of these names and their subcommands, or of all, how many calls took no
    /// longer than each of the steps that Redis has.
    pub fn histograms(&self, names: &[Bytes]) -> Reply {
        let is_wanted = |row: &&Row| {
            let command = row.name.split('|').next().unwrap_or_default();
            let is_named = |name: &Bytes| {
                name.eq_ignore_ascii_case(row.name.as_bytes())
                    || name.eq_ignore_ascii_case(command.as_bytes())
            };
            names.is_empty() || names.iter().any(is_named)
        };
        let number = |number: u64| Reply::Int(i64::try_from(number).unwrap_or(i64::MAX));
        let histogram = |row: &Row| {
            let all = row.figures.get()?.stripes();
            let steps = Times::steps(all.map(|figures| &figures.times));
            let (_, calls) = *steps.last()?;
            let steps = steps
                .into_iter()
                .map(|(us, count)| (number(us), number(count)));
            let pairs = vec![
                (Reply::fixed("calls"), number(calls)),
                (Reply::fixed("histogram_usec"), Reply::Map(steps.collect())),
            ];
            Some((Reply::text(row.name.as_str()), Reply::Map(pairs)))
        };
        let rows = self.rows.iter().filter(is_wanted);
        Reply::Map(rows.filter_map(histogram).collect())
    }

    fn lines(
        &self,
        line: impl Fn(&str, &Striped<Figures>, &mut String) -> std::fmt::Result,
    ) -> String {
        let mut text = String::new();
        for row in &self.rows {
            if let Some(figures) = row.figures.get() {
                // Writing to a String cannot fail.
                let _ = line(&row.name, figures, &mut text);
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use trilith_redis::command::table::find;

    use super::*;

    fn which(line: &str) -> CommandId {
        let words: Vec<Bytes> = line
            .split(' ')
            .map(|word| Bytes::copy_from_slice(word.as_bytes()))
            .collect();
        CommandId::new(find(&words[0]).unwrap(), &words)
    }

    #[test]
    fn commands_and_subcommands_have_rows_of_their_own() {
        let calls = Calls::default();
        let name = |line| calls.rows[which(line).index()].name.as_str();
        assert_eq!(name("GET k"), "get");
        assert_eq!(name("wait 1 1"), "wait");
        assert_eq!(name("ACL Cat"), "acl|cat");
        assert_eq!(name("SLOWLOG reset"), "slowlog|reset");
        assert_eq!(name("CONFIG nope"), "config");
        assert_eq!(name("PING get"), "ping");
    }

    #[test]
    fn lines_are_those_of_redis() {
        let calls = Calls::default();
        let counts = Counts {
            calls: 3,
            rejected: 1,
            failed: 2,
        };
        calls.add(which("SET k v"), counts, Duration::from_micros(5));
        assert_eq!(
            calls.commandstats(),
            "cmdstat_set:calls=3,usec=15,usec_per_call=5.00,rejected_calls=1,failed_calls=2\r\n"
        );
        let latency = calls.latencystats(&Percentiles::default());
        assert!(
            latency.starts_with("latency_percentiles_usec_set:p50=5."),
            "{latency}"
        );
        let Reply::Map(histograms) = calls.histograms(&["SET".into(), "nope".into()]) else {
            panic!("not a map");
        };
        let shown = format!("{histograms:?}");
        assert_eq!(histograms.len(), 1);
        // Three calls of 5 microseconds are within the step of 8.
        assert!(shown.contains("[(Int(8), Int(3))]"), "{shown}");
        assert_eq!(calls.histograms(&["get".into()]), Reply::Map(Vec::new()));
        calls.reset();
        assert_eq!(
            calls.commandstats() + &calls.latencystats(&Percentiles::default()),
            ""
        );
        assert_eq!(calls.histograms(&[]), Reply::Map(Vec::new()));
    }
}
