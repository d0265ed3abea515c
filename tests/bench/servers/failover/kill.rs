//! Measures the time from `kill -9` to the first acknowledged write in each range that the node led.
//!
//! Each range has its own client, which tries the surviving nodes in turn until one acknowledges its write.

use std::io;
use std::time::{Duration, Instant};

use serde_json::json;
use trilith_tests::Cluster;

use super::{Round, keys_led_by};
use crate::load::{Call, Config, Generator, Request, Source};
use crate::metrics::to_ms;

/// How long the client waits for a reply before it tries the next node.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(400);

const FAILOVER_TIMEOUT: Duration = Duration::from_secs(60);

const RETRY_DELAY: Duration = Duration::from_millis(5);

/// Kills the node, and measures each range's write unavailability.
pub fn round(cluster: &mut Cluster, victim: usize) -> io::Result<Round> {
    let keys = keys_led_by(cluster, victim, "probe")?;
    let mut survivors = cluster.addresses();
    survivors.remove(victim);
    let config = Config {
        clients: keys.len(),
        error_pause: Some(RETRY_DELAY),
        timeout: ATTEMPT_TIMEOUT,
        ..Config::default()
    };
    let mut generator = Generator::connect(&survivors, config)?;
    let mut probes = Probes {
        downtimes_ms: vec![None; keys.len()],
        keys,
        killed_at: Instant::now(),
    };
    cluster.kill(victim)?;
    let stats = generator.run_for(&mut probes, FAILOVER_TIMEOUT)?;
    let Some(downtimes_ms) = probes.downtimes_ms.into_iter().collect() else {
        let errors = stats.errors;
        let text = format!("a range took no write within {FAILOVER_TIMEOUT:?}: {errors:?}");
        return Err(io::Error::other(text));
    };
    Ok(Round {
        downtimes_ms,
        converge_ms: 0.0,
        details: json!({"attempts": stats.commands + stats.failed()}),
    })
}

/// Each client's key, and the time until it was written.
struct Probes {
    keys: Vec<Vec<u8>>,
    downtimes_ms: Vec<Option<f64>>,
    killed_at: Instant,
}

impl Source for Probes {
    fn next(&mut self, client: usize) -> Option<Request<'_>> {
        let write = || Request::new(&[b"SET", &self.keys[client], b"after the kill"]);
        self.downtimes_ms[client].is_none().then(write)
    }

    fn complete(&mut self, call: &Call, now: Instant) {
        if call.error.is_none() {
            self.downtimes_ms[call.client] = Some(to_ms(now - self.killed_at));
        }
    }
}
