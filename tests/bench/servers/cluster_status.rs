//! Queries `trilith cluster status` and `trilith cluster ranges`, and waits for a cluster to converge.

use std::collections::BTreeMap;
use std::io;
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::Value;
use trilith_tests::Cluster;

/// Each poll takes milliseconds of a CPU that the nodes share. Polling ten times as often would dominate the writes' p99
/// latency.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

const CONVERGE_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Runs a `trilith cluster` subcommand and returns its output, or an error if it fails.
pub fn run_cli(cluster: &Cluster, arguments: &[&str]) -> io::Result<Vec<u8>> {
    let node = first_running_node(cluster)?;
    let output = cluster.trilith(node, arguments)?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    let error = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(format!("{arguments:?}: {error}")))
}

fn first_running_node(cluster: &Cluster) -> io::Result<usize> {
    let running = cluster.running();
    let first = running.first().copied();
    first.ok_or_else(|| io::Error::other("no node runs"))
}

/// Returns the output of `trilith cluster status --json`.
pub fn status(cluster: &Cluster) -> io::Result<Value> {
    Ok(serde_json::from_slice(&run_cli(
        cluster,
        &["status", "--json"],
    )?)?)
}

/// The voters of each range, the leader first.
pub fn voters_by_range(cluster: &Cluster) -> io::Result<BTreeMap<u64, Vec<String>>> {
    let ranges: Value = serde_json::from_slice(&run_cli(cluster, &["ranges", "--json"])?)?;
    let ranges = ranges.as_array().map_or(&[][..], Vec::as_slice);
    let entries = ranges.iter().filter_map(|range| {
        // The meta range has a name instead of a number, and is skipped.
        let number = range["range"].as_u64()?;
        let leader = range["master"].as_str().unwrap_or_default().to_owned();
        let voters = range["voters"].as_array()?.iter();
        let others = voters.filter_map(Value::as_str).map(str::to_owned);
        let others = others.filter(|id| *id != leader);
        let first = std::iter::once(leader.clone()).filter(|id| !id.is_empty());
        Some((number, first.chain(others).collect()))
    });
    Ok(entries.collect())
}

/// Returns the status entry of the member `id`, or null.
pub fn member_status<'a>(status: &'a Value, id: &str) -> &'a Value {
    let members = status["members"].as_array().map_or(&[][..], Vec::as_slice);
    let row = members.iter().find(|member| member["id"] == *id);
    row.unwrap_or(&Value::Null)
}

/// One sample of a cluster's rebalancing progress.
pub struct ProgressSample {
    /// The time since the operation started.
    pub seconds: f64,
    pub in_place: u64,
    pub moving: u64,
    pub sent_bytes: u64,
}

impl ProgressSample {
    fn from_status(status: &Value, since: Instant) -> Self {
        let metric = |name: &str| status["progress"][name].as_u64().unwrap_or(0);
        Self {
            seconds: since.elapsed().as_secs_f64(),
            in_place: metric("in_place"),
            moving: metric("moving"),
            sent_bytes: metric("sent_bytes"),
        }
    }
}

/// Polls until the cluster reports that it has converged and `is_done` holds, twice in a row. Returns all samples.
pub fn await_converged(
    cluster: &Cluster,
    since: Instant,
    is_done: impl Fn(&Value) -> bool,
    mut on_sample: impl FnMut(&ProgressSample),
) -> io::Result<Vec<ProgressSample>> {
    let mut samples = Vec::new();
    let mut consecutive = 0;
    while consecutive < 2 {
        if since.elapsed() > CONVERGE_TIMEOUT {
            return Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the cluster does not settle",
            ));
        }
        sleep(POLL_INTERVAL);
        let Ok(status) = status(cluster) else {
            consecutive = 0;
            continue;
        };
        let sample = ProgressSample::from_status(&status, since);
        on_sample(&sample);
        samples.push(sample);
        let is_converged = status["settled"] == true && is_done(&status);
        consecutive = if is_converged { consecutive + 1 } else { 0 };
    }
    Ok(samples)
}
