//! Measures the longest gap between writes in each range that a node led when it received SIGTERM.
//!
//! Each range has its own client, which repeatedly writes one key.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::json;
use trilith_tests::Cluster;

use super::{REPLY_TIMEOUT, Round, keys_led_by};
use crate::load::{Call, Config, Generator, Pacing, Request, Source};
use crate::metrics::{median_and_max, to_ms};

/// How long the writers run before SIGTERM is sent.
const BASELINE_TIME: Duration = Duration::from_secs(2);
/// How long the writers continue after the node has exited.
const COOLDOWN_TIME: Duration = Duration::from_secs(2);

const RETRY_DELAY: Duration = Duration::from_millis(1);

/// Stops the node with SIGTERM, and measures each range's write unavailability.
pub fn round(cluster: &mut Cluster, victim: usize, pause_ms: u64) -> io::Result<Round> {
    let keys = keys_led_by(cluster, victim, "writer")?;
    let config = Config {
        clients: keys.len(),
        is_cluster_aware: true,
        max_redirects: None,
        pacing: Pacing::Pause(Duration::from_millis(pause_ms)),
        error_pause: Some(RETRY_DELAY),
        timeout: REPLY_TIMEOUT,
    };
    let mut generator = Generator::connect(&cluster.addresses(), config)?;
    let is_stopping = &AtomicBool::new(false);
    let mut writers = Writers {
        last_acks: vec![Instant::now(); keys.len()],
        baseline_gaps_ms: vec![0.0; keys.len()],
        gaps_ms: vec![0.0; keys.len()],
        keys,
        is_stopping,
    };
    let (stop_time, stats) = generator.run_during(&mut writers, || {
        sleep(BASELINE_TIME);
        is_stopping.store(true, Relaxed);
        let start = Instant::now();
        cluster.stop(victim)?;
        let stop_time = start.elapsed();
        sleep(COOLDOWN_TIME);
        Ok(stop_time)
    })?;
    let (baseline_median, baseline_worst) = median_and_max(&writers.baseline_gaps_ms);
    Ok(Round {
        downtimes_ms: writers.gaps_ms,
        converge_ms: 0.0,
        details: json!({
            "calm_median_ms": baseline_median,
            "calm_worst_ms": baseline_worst,
            "stop_took_ms": to_ms(stop_time),
            "errors": stats.errors,
        }),
    })
}

/// Each client's key, and its longest gaps between acknowledgements before and after SIGTERM.
struct Writers<'a> {
    keys: Vec<Vec<u8>>,
    last_acks: Vec<Instant>,
    baseline_gaps_ms: Vec<f64>,
    gaps_ms: Vec<f64>,
    is_stopping: &'a AtomicBool,
}

impl Source for Writers<'_> {
    fn next(&mut self, client: usize) -> Option<Request<'_>> {
        let key = &self.keys[client];
        Some(Request::new(&[b"SET", key, b"a value of a writer"]))
    }

    fn complete(&mut self, call: &Call, now: Instant) {
        let longest = match self.is_stopping.load(Relaxed) {
            false => &mut self.baseline_gaps_ms[call.client],
            true => &mut self.gaps_ms[call.client],
        };
        // Failed writes extend the gap too, so that a range that never recovers is counted.
        *longest = longest.max(to_ms(now - self.last_acks[call.client]));
        if call.error.is_none() {
            self.last_acks[call.client] = now;
        }
    }
}
