//! Measures the longest gap between writes in each range that a node led when it received SIGTERM.
//!
//! Each range has its own writer, which repeatedly writes one key.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use serde_json::json;
use trilith_tests::Cluster;

use super::{Round, led_ranges};
use crate::metrics::median_and_max;
use crate::router::{Router, key_of_each_range};

const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// How long the writers run before SIGTERM is sent.
const BASELINE_TIME: Duration = Duration::from_secs(2);
/// How long the writers continue after the node has exited.
const COOLDOWN_TIME: Duration = Duration::from_secs(2);

const RETRY_DELAY: Duration = Duration::from_millis(1);

const BASELINE: u8 = 0;
const STOPPING: u8 = 1;
const DONE: u8 = 2;

/// One writer's longest gaps between acknowledgements, and its error counts.
struct WriterStats {
    /// The longest gap before SIGTERM.
    baseline_gap: Duration,
    /// The longest gap after SIGTERM.
    longest_gap: Duration,
    errors: BTreeMap<String, u64>,
}

/// Stops the node with SIGTERM, and measures each range's write unavailability.
pub fn round(cluster: &mut Cluster, victim: usize, pause_ms: u64) -> io::Result<Round> {
    let led = led_ranges(cluster, victim)?;
    let keys = key_of_each_range("writer");
    let nodes: Vec<SocketAddr> = cluster
        .running()
        .into_iter()
        .map(|node| cluster.address(node))
        .collect();
    let pause = Duration::from_millis(pause_ms);
    let routers = led.iter().map(|_| Router::connect(&nodes, REPLY_TIMEOUT));
    let routers: Vec<Router> = routers.collect::<io::Result<_>>()?;
    let phase = AtomicU8::new(BASELINE);
    let (stats, elapsed) = scope(|scope| {
        let start = |(router, &range): (Router, &usize)| {
            let (key, phase) = (&keys[range], &phase);
            scope.spawn(move || run_writer(router, key, pause, phase))
        };
        let writers: Vec<_> = routers.into_iter().zip(&led).map(start).collect();
        sleep(BASELINE_TIME);
        phase.store(STOPPING, Relaxed);
        let start = Instant::now();
        let stopped = cluster.stop(victim);
        let elapsed = start.elapsed();
        sleep(COOLDOWN_TIME);
        phase.store(DONE, Relaxed);
        let panic_error = |_| io::Error::other("a writer ended");
        let stats = writers
            .into_iter()
            .map(|writer| writer.join().map_err(panic_error));
        let stats = stats.collect::<io::Result<Vec<WriterStats>>>()?;
        stopped.map(|()| (stats, elapsed))
    })?;
    let to_ms = |duration: Duration| duration.as_secs_f64() * 1e3;
    let baseline_gaps: Vec<f64> = stats
        .iter()
        .map(|stats| to_ms(stats.baseline_gap))
        .collect();
    let mut errors: BTreeMap<&str, u64> = BTreeMap::new();
    for (error, count) in stats.iter().flat_map(|stats| &stats.errors) {
        *errors.entry(error).or_default() += count;
    }
    let (baseline_median, baseline_worst) = median_and_max(&baseline_gaps);
    Ok(Round {
        downtimes_ms: stats.iter().map(|stats| to_ms(stats.longest_gap)).collect(),
        converge_ms: 0.0,
        details: json!({
            "calm_median_ms": baseline_median,
            "calm_worst_ms": baseline_worst,
            "stop_took_ms": to_ms(elapsed),
            "errors": errors,
        }),
    })
}

fn run_writer(mut router: Router, key: &[u8], pause: Duration, phase: &AtomicU8) -> WriterStats {
    let mut stats = WriterStats {
        baseline_gap: Duration::ZERO,
        longest_gap: Duration::ZERO,
        errors: BTreeMap::new(),
    };
    let mut last_ack = Instant::now();
    loop {
        let result = router.set(key, b"a value of a writer");
        let now = Instant::now();
        let phase = phase.load(Relaxed);
        let max_gap = match phase {
            BASELINE => &mut stats.baseline_gap,
            _ => &mut stats.longest_gap,
        };
        // Failed writes extend the gap too, so that a range that never recovers is counted.
        *max_gap = (*max_gap).max(now - last_ack);
        if phase == DONE {
            return stats;
        }
        match result {
            Ok(()) => {
                last_ack = now;
                sleep(pause);
            }
            Err(error) => {
                *stats.errors.entry(error.to_string()).or_default() += 1;
                sleep(RETRY_DELAY);
            }
        }
    }
}
