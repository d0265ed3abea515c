//! LATENCY: the latency monitor, which records the time and duration of spikes.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use trilith_redis::command::{Reply, subcommand};
use trilith_store::sorted::SortedMap;

/// The number of samples that are kept for each event. There is at most one a second.
const MAX_SAMPLES: usize = 160;

/// Recent latency spikes, by event name.
#[derive(Debug, Default)]
pub struct LatencyMonitor(Mutex<SortedMap<&'static str, Samples>>);

#[derive(Debug, Default)]
struct Samples {
    /// Pairs of Unix time in seconds and latency in milliseconds, oldest first.
    history: VecDeque<(i64, i64)>,
    longest_ms: i64,
}

impl LatencyMonitor {
    /// Records a latency spike.
    pub fn record(&self, event: &'static str, elapsed: Duration, unix_time: Duration) {
        let now_s = i64::try_from(unix_time.as_secs()).unwrap_or(i64::MAX);
        let latency_ms = i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX);
        let mut events = self.0.lock();
        let samples = events.entry(event).or_default();
        samples.longest_ms = samples.longest_ms.max(latency_ms);
        match samples.history.back_mut() {
            Some((at_s, longest_ms)) if *at_s == now_s => *longest_ms = latency_ms.max(*longest_ms),
            _ => samples.history.push_back((now_s, latency_ms)),
        }
        if samples.history.len() > MAX_SAMPLES {
            samples.history.pop_front();
        }
    }

    /// Executes LATENCY. `args` includes the command name, and `threshold_ms` is `latency-monitor-threshold`.
    pub fn execute(&self, args: &[Bytes], threshold_ms: i64) -> Reply {
        let spec = match subcommand(args) {
            Ok(spec) => spec,
            Err(reply) => return reply,
        };
        let mut events = self.0.lock();
        match (spec.name, &args[2..]) {
            ("latest", _) => {
                let latest = events.iter().filter_map(|(name, samples)| {
                    let &(at_s, latency_ms) = samples.history.back()?;
                    let mut fields = vec![Reply::fixed(name)];
                    fields.extend([at_s, latency_ms, samples.longest_ms].map(Reply::Int));
                    Some(Reply::Array(fields))
                });
                Reply::Array(latest.collect())
            }
            ("history", [event]) => {
                let found = events.iter().find(|(name, _)| event == name.as_bytes());
                let history = found.into_iter().flat_map(|(_, samples)| &samples.history);
                let pair = |&(at_s, ms): &(i64, i64)| [at_s, ms].map(Reply::Int).into();
                Reply::Array(history.map(pair).map(Reply::Array).collect())
            }
            ("reset", names) => {
                let before = events.len();
                events.retain(|name, _| {
                    !names.is_empty() && !names.iter().any(|arg| arg == name.as_bytes())
                });
                Reply::Int(i64::try_from(before - events.len()).unwrap_or(0))
            }
            ("doctor", _) => Reply::Verbatim(diagnosis(&events, threshold_ms)),
            _ => spec.help(),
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
            samples.history.len(),
            samples.longest_ms
        )
    };
    events.iter().map(line).collect()
}
