//! LATENCY: when commands took long, and how long.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use trilith_redis::command::{Reply, subcommand};
use trilith_store::sorted::SortedMap;

/// Samples that are kept of an event: one a second at most.
const SAMPLES_MOST: usize = 160;

/// See the module.
#[derive(Debug, Default)]
pub struct Latency(Mutex<SortedMap<&'static str, Samples>>);

#[derive(Debug, Default)]
struct Samples {
    /// Seconds of Unix time, and milliseconds.
    all: VecDeque<(i64, i64)>,
    longest_ms: i64,
}

impl Latency {
    /// An event took this long.
    pub fn note(&self, event: &'static str, took: Duration, unix_time: Duration) {
        let now_s = i64::try_from(unix_time.as_secs()).unwrap_or(i64::MAX);
        let took_ms = i64::try_from(took.as_millis()).unwrap_or(i64::MAX);
        let mut events = self.0.lock();
        let samples = events.entry(event).or_default();
        samples.longest_ms = samples.longest_ms.max(took_ms);
        match samples.all.back_mut() {
            Some((at_s, longest_ms)) if *at_s == now_s => *longest_ms = took_ms.max(*longest_ms),
            _ => samples.all.push_back((now_s, took_ms)),
        }
        if samples.all.len() > SAMPLES_MOST {
            samples.all.pop_front();
        }
    }

    /// Answers LATENCY; `words` are all of it, and `threshold_ms` is from when on events are noted.
    pub fn answer(&self, words: &[Bytes], threshold_ms: i64) -> Reply {
        let row = match subcommand(words) {
            Ok(row) => row,
            Err(reply) => return reply,
        };
        let mut events = self.0.lock();
        match (row.name, &words[2..]) {
            ("latest", _) => {
                let latest = events.iter().filter_map(|(name, samples)| {
                    let &(at_s, took_ms) = samples.all.back()?;
                    let numbers = [at_s, took_ms, samples.longest_ms].map(Reply::Int);
                    Some(Reply::Array(
                        [vec![Reply::fixed(name)], numbers.into()].concat(),
                    ))
                });
                Reply::Array(latest.collect())
            }
            ("history", [event]) => {
                let samples = events.iter().find(|(name, _)| event == name.as_bytes());
                let samples = samples.into_iter().flat_map(|(_, samples)| &samples.all);
                let pair = |&(at_s, took_ms): &(i64, i64)| {
                    Reply::Array(vec![Reply::Int(at_s), Reply::Int(took_ms)])
                };
                Reply::Array(samples.map(pair).collect())
            }
            ("reset", names) => {
                let before = events.len();
                events.retain(|name, _| {
                    !names.is_empty() && !names.iter().any(|word| word == name.as_bytes())
                });
                Reply::Int(i64::try_from(before - events.len()).unwrap_or(0))
            }
            ("doctor", _) => Reply::Verbatim(diagnosis(&events, threshold_ms)),
            _ => row.help(),
        }
    }
}

fn diagnosis(events: &SortedMap<&'static str, Samples>, threshold_ms: i64) -> String {
    if threshold_ms == 0 {
        return "Latency monitoring is disabled. Enable it with \
                CONFIG SET latency-monitor-threshold <milliseconds>.\n"
            .to_owned();
    }
    if events.is_empty() {
        return format!("No latency spikes of {threshold_ms} ms or more were recorded.\n");
    }
    let line = |(name, samples): (&&'static str, &Samples)| {
        format!(
            "{name}: {} latency spikes (at most one is counted per second), worst {} ms. Use SLOWLOG GET to find \
             the commands. Check backpressure_percent and delayed_writes in INFO to see whether the disk or \
             compaction is delaying writes.\n",
            samples.all.len(),
            samples.longest_ms
        )
    };
    events.iter().map(line).collect()
}
