//! A well-behaved client that measures its latency while other clients abuse the server.

use std::time::{Duration, Instant};

use trilith_tests::Client;

use super::fixture::Fixture;
use crate::support::ClientExt;

const WINDOWS: usize = 7;
const REQUESTS_PER_WINDOW: usize = 400;

/// The scheduling noise of a busy machine. Latencies below it are treated as equal.
const NOISE_FLOOR: Duration = Duration::from_millis(25);

pub struct LatencyProbe {
    client: Client,
    baseline: Duration,
}

impl LatencyProbe {
    /// Measures the baseline latency. The server must be idle.
    pub fn new(fixture: &Fixture) -> Self {
        let mut client = fixture.connect();
        let baseline = median_p99(&mut client);
        Self { client, baseline }
    }

    /// Asserts that the p99 latency is at most twice the baseline, or twice `NOISE_FLOOR` if that is higher.
    #[track_caller]
    pub fn assert_unaffected(&mut self) {
        let (before, now) = (self.baseline, median_p99(&mut self.client));
        println!("p99 before {before:?}, now {now:?}");
        let limit = 2 * before.max(NOISE_FLOOR);
        assert!(now <= limit, "p99 was {before:?} and is {now:?}");
    }
}

/// The median of several windows' p99 latencies, which ignores a brief stall of the machine.
fn median_p99(client: &mut Client) -> Duration {
    let mut windows = [Duration::ZERO; WINDOWS];
    for p99 in &mut windows {
        let mut latencies = [(); REQUESTS_PER_WINDOW].map(|()| time_request(client));
        latencies.sort_unstable();
        *p99 = latencies[REQUESTS_PER_WINDOW * 99 / 100];
    }
    windows.sort_unstable();
    windows[WINDOWS / 2]
}

/// Times a write and a read. The write is repeated because other clients may have deleted the key.
fn time_request(client: &mut Client) -> Duration {
    let sent = Instant::now();
    client.assert_ok("SET mine v");
    client.call(&["GET", "mine"]).unwrap();
    sent.elapsed()
}
