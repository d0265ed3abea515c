//! Measures the time from `kill -9` to the first acknowledged write in each range that the node led.
//!
//! Each range has its own client, which tries the surviving nodes in turn until one acknowledges its write.

use std::io;
use std::net::SocketAddr;
use std::sync::{Barrier, OnceLock};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use serde_json::json;
use trilith_tests::{Client, Cluster, Reply};

use super::{Round, led_ranges};
use crate::router::key_of_each_range;

/// How long the client waits for a reply before it tries the next node.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(400);

const FAILOVER_TIMEOUT: Duration = Duration::from_secs(60);

const RETRY_DELAY: Duration = Duration::from_millis(5);

/// Kills the node, and measures each range's write unavailability.
pub fn round(cluster: &mut Cluster, victim: usize) -> io::Result<Round> {
    let led = led_ranges(cluster, victim)?;
    let keys = key_of_each_range("probe");
    let others = cluster.running().into_iter().filter(|node| *node != victim);
    let others: Vec<SocketAddr> = others.map(|node| cluster.address(node)).collect();
    let connect = |(i, &range): (usize, &usize)| Probe::new(&keys[range], &others, i);
    let probes = led.iter().enumerate().map(connect);
    let probes: Vec<Probe<'_>> = probes.collect::<io::Result<_>>()?;

    let barrier = Barrier::new(probes.len() + 1);
    let killed_at = OnceLock::new();
    let results = scope(|scope| {
        let (barrier, killed_at) = (&barrier, &killed_at);
        let mut threads = Vec::new();
        for probe in probes {
            threads.push(scope.spawn(move || {
                barrier.wait();
                probe.run(*killed_at.get_or_init(Instant::now))
            }));
        }
        let _ = killed_at.set(Instant::now());
        let killed = cluster.kill(victim);
        // The barrier also counts this thread.
        barrier.wait();
        let panic_error = || io::Error::other("a client ended");
        let results = threads
            .into_iter()
            .map(|probe| probe.join().map_err(|_| panic_error())?);
        killed.and(results.collect::<io::Result<Vec<_>>>())
    })?;
    let downtimes_ms = results
        .iter()
        .map(|(elapsed, _)| elapsed.as_secs_f64() * 1e3);
    let attempts: usize = results.iter().map(|(_, attempts)| attempts).sum();
    Ok(Round {
        downtimes_ms: downtimes_ms.collect(),
        converge_ms: 0.0,
        details: json!({"attempts": attempts}),
    })
}

struct Probe<'a> {
    key: &'a [u8],
    nodes: &'a [SocketAddr],
    /// The index in `nodes` of the node that receives the next attempt.
    node_index: usize,
    client: Option<Client>,
}

impl<'a> Probe<'a> {
    fn new(key: &'a [u8], nodes: &'a [SocketAddr], node_index: usize) -> io::Result<Self> {
        let mut probe = Self {
            key,
            nodes,
            node_index: node_index % nodes.len(),
            client: None,
        };
        probe.client = Some(probe.connect()?);
        Ok(probe)
    }

    fn connect(&self) -> io::Result<Client> {
        let mut client = Client::connect(self.nodes[self.node_index])?;
        client.set_timeout(ATTEMPT_TIMEOUT)?;
        Ok(client)
    }

    /// Retries the write until it is acknowledged. Returns the time since the kill and the number of attempts.
    fn run(mut self, killed_at: Instant) -> io::Result<(Duration, usize)> {
        let mut last_error = String::new();
        for attempt in 1.. {
            match self.attempt() {
                Ok(Reply::Simple(_)) => return Ok((killed_at.elapsed(), attempt)),
                Ok(other) => last_error = format!("{other:?}"),
                Err(error) => {
                    last_error = error.to_string();
                    self.client = None;
                    self.node_index = (self.node_index + 1) % self.nodes.len();
                }
            }
            if killed_at.elapsed() > FAILOVER_TIMEOUT {
                break;
            }
            sleep(RETRY_DELAY);
        }
        let key = self.key.escape_ascii();
        Err(io::Error::other(format!(
            "{key} was not written within {FAILOVER_TIMEOUT:?}: {last_error}"
        )))
    }

    fn attempt(&mut self) -> io::Result<Reply> {
        let mut client = match self.client.take() {
            Some(client) => client,
            None => self.connect()?,
        };
        let reply = client.call(&[&b"SET"[..], self.key, b"after the kill"])?;
        self.client = Some(client);
        Ok(reply)
    }
}
