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
    let node = cluster.running().first().copied();
    let node = node.ok_or_else(|| io::Error::other("no node is running"))?;
    let output = cluster.run_cli(node, arguments)?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    let error = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(format!("{arguments:?}: {error}")))
}

/// Returns the output of `trilith cluster status --json`.
pub fn status(cluster: &Cluster) -> io::Result<Value> {
    let output = run_cli(cluster, &["status", "--json"])?;
    Ok(serde_json::from_slice(&output)?)
}

/// Returns the elements of a JSON array, or none for any other value.
pub fn elements(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

/// The voters of each range, the leader first.
pub type VotersByRange = BTreeMap<u64, Vec<String>>;

pub fn voters_by_range(cluster: &Cluster) -> io::Result<VotersByRange> {
    let ranges: Value = serde_json::from_slice(&run_cli(cluster, &["ranges", "--json"])?)?;
    let entries = elements(&ranges).filter_map(|range| {
        // The meta range has a name instead of a number, and is skipped.
        let number = range["range"].as_u64()?;
        let voters = range["voters"].as_array()?.iter().filter_map(Value::as_str);
        let leader = range["master"].as_str().filter(|id| !id.is_empty());
        let followers = voters.filter(|id| Some(*id) != leader);
        let ids = leader.into_iter().chain(followers);
        Some((number, ids.map(String::from).collect()))
    });
    Ok(entries.collect())
}

/// Returns the number of replicas on the member `id`.
pub fn replicas_of(status: &Value, id: &str) -> Option<u64> {
    elements(&status["members"]).find(|member| member["id"] == *id)?["copies"].as_u64()
}

/// One sample of a cluster's rebalancing progress.
pub struct ProgressSample {
    /// The time since the operation started.
    pub seconds: f64,
    pub placed_ranges: u64,
    pub moving_ranges: u64,
    pub sent_bytes: u64,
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
            return Err(io::Error::other("the cluster does not settle"));
        }
        sleep(POLL_INTERVAL);
        let Ok(status) = status(cluster) else {
            consecutive = 0;
            continue;
        };
        let metric = |name: &str| status["progress"][name].as_u64().unwrap_or(0);
        let sample = ProgressSample {
            seconds: since.elapsed().as_secs_f64(),
            placed_ranges: metric("in_place"),
            moving_ranges: metric("moving"),
            sent_bytes: metric("sent_bytes"),
        };
        on_sample(&sample);
        samples.push(sample);
        let is_converged = status["settled"] == true && is_done(&status);
        consecutive = if is_converged { consecutive + 1 } else { 0 };
    }
    Ok(samples)
}
