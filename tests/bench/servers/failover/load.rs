//! Light background load: cluster-aware clients that each write random keys, one at a time.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use trilith_store::random::Random;

use crate::metrics::{Latencies, format_ms, format_thousands};
use crate::router::Router;

const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

const KEY_COUNT: u64 = 100_000;

/// Handle to the client threads, which run until `stop` is called.
pub struct Load {
    stop: Arc<AtomicBool>,
    clients: Vec<JoinHandle<LoadStats>>,
}

/// The clients' write latencies and error counts.
pub struct LoadStats {
    latencies: Latencies,
    errors: BTreeMap<String, u64>,
}

impl Load {
    pub fn start(nodes: &[SocketAddr], clients: usize, writes_per_second: u32) -> io::Result<Self> {
        let stop = Arc::new(AtomicBool::new(false));
        let interval = Duration::from_secs(1) * clients as u32 / writes_per_second.max(1);
        let start = |number| {
            let router = Router::connect(nodes, REPLY_TIMEOUT)?;
            let stop = Arc::clone(&stop);
            Ok(spawn(move || run_client(router, number, interval, &stop)))
        };
        let clients = (0..clients as u64).map(start).collect::<io::Result<_>>()?;
        Ok(Self { stop, clients })
    }

    pub fn stop(self) -> LoadStats {
        self.stop.store(true, Relaxed);
        let mut total = LoadStats::new();
        for client in self.clients {
            match client.join() {
                Ok(stats) => total.merge(stats),
                Err(_) => total.record_error("a client ended"),
            }
        }
        total
    }
}

fn run_client(mut router: Router, number: u64, interval: Duration, stop: &AtomicBool) -> LoadStats {
    let mut stats = LoadStats::new();
    let mut random = Random::new(number);
    let mut due = Instant::now();
    while !stop.load(Relaxed) {
        due += interval;
        sleep(due.saturating_duration_since(Instant::now()));
        let key = format!("load:{}", random.below(KEY_COUNT));
        let sent = Instant::now();
        match router.set(key.as_bytes(), b"a value of the light load") {
            Ok(()) => stats.latencies.record(sent.elapsed()),
            Err(error) => stats.record_error(&error.to_string()),
        }
        // Skip the writes that were missed during a stall, instead of sending them in a burst.
        due = due.max(Instant::now() - interval);
    }
    stats
}

impl LoadStats {
    fn new() -> Self {
        Self {
            latencies: Latencies::new(),
            errors: BTreeMap::new(),
        }
    }

    fn record_error(&mut self, error: &str) {
        *self.errors.entry(error.to_owned()).or_default() += 1;
    }

    fn merge(&mut self, other: Self) {
        self.latencies.merge(&other.latencies);
        for (error, count) in other.errors {
            *self.errors.entry(error).or_default() += count;
        }
    }

    pub fn text(&self, name: &str) -> String {
        let latencies = &self.latencies;
        let mut text = format!(
            "light load under {name}: {} writes, p50 {}, p99 {}, longest {}\n",
            format_thousands(latencies.count() as f64),
            format_ms(latencies.quantile_ms(0.5)),
            format_ms(latencies.quantile_ms(0.99)),
            format_ms(latencies.max_ms()),
        );
        for (error, count) in &self.errors {
            text.push_str(&format!("  {count} times: {error}\n"));
        }
        text
    }

    pub fn json(&self) -> Value {
        json!({"latency": self.latencies.json(), "errors": self.errors})
    }
}
