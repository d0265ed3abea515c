//! Measures write unavailability in the ranges that a node leads when it is killed, or stopped with SIGTERM.

mod kill;
mod shutdown;

use std::io;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use trilith_store::random::Random;
use trilith_tests::{Client, Cluster, Reply};

use crate::cluster_status::{self, elements};
use crate::load::routing::key_in_range;
use crate::load::{Config, Generator, Pacing, Request, Stats};
use crate::metrics::{BenchOutput, format_ms, format_thousands, median, median_and_max, to_ms};
use crate::options::{Appendfsync, Quorum};
use crate::progress::Progress;
use crate::table::Table;

const COLUMNS: &str = "appendfsync | rounds | ranges | median | 90 % | worst | rounds' worst, median | \
    settled again, median | worst";

const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

const LIGHT_LOAD_KEYS: u64 = 100_000;

/// Options of the `failover` benchmark: three nodes under light load, with one node failure per round.
#[derive(clap::Args)]
pub struct Options {
    /// Number of node failures for each fsync policy
    #[arg(long, default_value_t = 20)]
    rounds: usize,

    /// Planned shutdowns (SIGTERM) instead of kills
    #[arg(long)]
    planned: bool,

    /// Enable leader leases
    #[arg(long)]
    leases: bool,

    /// Fsync policies, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "everysec,always")]
    appendfsync: Vec<Appendfsync>,

    /// Replication factor, write quorum and read quorum, as N,W,R
    #[arg(long, default_value = "3,2,2")]
    quorum: Quorum,

    /// Number of clients in the background load
    #[arg(long, default_value_t = 4)]
    clients: usize,

    /// Total write rate of the background load
    #[arg(long, default_value_t = 1_000)]
    writes_per_second: u32,

    /// Pause between the writes of each range's writer, in milliseconds (with --planned)
    #[arg(long, default_value_t = 10)]
    pause_ms: u64,
}

struct Round {
    /// The write unavailability of each range that the failed node led.
    downtimes_ms: Vec<f64>,
    /// The time from the node's restart until the cluster has converged.
    converge_ms: f64,
    /// Additional metrics for the JSON output.
    details: Value,
}

pub fn run(options: &Options) -> io::Result<BenchOutput> {
    let progress = Progress::new(options.rounds * options.appendfsync.len());
    let mut table = Table::new(COLUMNS);
    let mut remarks = String::new();
    let mut results = Vec::new();
    for &policy in &options.appendfsync {
        let (rounds, load) = measure(options, policy, &progress)?;
        let downtimes_ms = rounds.iter().flat_map(|round| round.downtimes_ms.clone());
        let mut downtimes_ms = Vec::from_iter(downtimes_ms);
        downtimes_ms.sort_by(f64::total_cmp);
        let (p50, worst) = median_and_max(&downtimes_ms);
        let p90 = downtimes_ms.get(downtimes_ms.len() * 9 / 10);
        let p90 = p90.copied().unwrap_or(f64::NAN);
        let worst_of_round = |round: &Round| median_and_max(&round.downtimes_ms).1;
        let converge_ms = Vec::from_iter(rounds.iter().map(|round| round.converge_ms));
        let (converge_p50, converge_worst) = median_and_max(&converge_ms);
        let round_worst = median(rounds.iter().map(worst_of_round));
        let times_ms = [p50, p90, worst, round_worst, converge_p50, converge_worst];
        let mut cells = vec![policy.name().into()];
        cells.extend([rounds.len(), downtimes_ms.len()].map(|count| count.to_string()));
        cells.extend(times_ms.map(format_ms));
        table.add_row(cells);
        remarks += &describe_load(policy, &load);
        results.push(json!({
            "appendfsync": policy.name(),
            "median_ms": p50,
            "p90_ms": p90,
            "worst_ms": worst,
            "rounds": rounds.iter().map(Round::json).collect::<Vec<_>>(),
            "load": {"latency": load.latencies.json(), "errors": load.errors},
        }));
    }
    let title = match options.planned {
        true => "The longest time in which a range of a node that was stopped took no writes",
        false => "From the kill to the first acknowledged write in each range of the node",
    };
    Ok(BenchOutput {
        text: format!("{title}\n\n{}\n{remarks}", table.text()),
        json: json!({"planned": options.planned, "failover": results}),
    })
}

fn describe_load(policy: Appendfsync, load: &Stats) -> String {
    let (policy, latencies) = (policy.name(), load.latencies.summary());
    let writes = format_thousands(load.commands as f64);
    let mut text = format!("light load under {policy}: {writes} writes, {latencies}\n");
    for (error, count) in &load.errors {
        text += &format!("  {count} times: {error}\n");
    }
    text
}

impl Round {
    fn json(&self) -> Value {
        let (median, worst) = median_and_max(&self.downtimes_ms);
        json!({
            "ranges": self.downtimes_ms.len(),
            "median_ms": median,
            "worst_ms": worst,
            "settled_ms": self.converge_ms,
            "more": self.details,
        })
    }
}

fn enable_leases(cluster: &Cluster) -> io::Result<()> {
    let reply = Client::connect(cluster.addresses()[0])?.call(&["RING", "READS", "lease"])?;
    match reply == Reply::ok() {
        true => Ok(()),
        false => Err(io::Error::other(format!("cannot enable leases: {reply:?}"))),
    }
}

/// Runs all rounds on a new cluster under the light load, and returns them with the load's statistics.
fn measure(
    options: &Options,
    policy: Appendfsync,
    progress: &Progress,
) -> io::Result<(Vec<Round>, Stats)> {
    progress.set_message(format!("starting three nodes under {}", policy.name()));
    let directory = tempfile::tempdir()?;
    let cluster = options.quorum.cluster().server(policy.server());
    let mut cluster = cluster.start(directory.path())?;
    if options.leases {
        enable_leases(&cluster)?;
    }
    let interval = Duration::from_secs(options.clients as u64) / options.writes_per_second.max(1);
    let config = Config {
        clients: options.clients,
        is_cluster_aware: true,
        max_redirects: None,
        pacing: Pacing::Interval(interval),
        error_pause: Some(Duration::ZERO),
        timeout: REPLY_TIMEOUT,
    };
    let mut random = Random::new(0);
    let mut writes = || {
        let key = format!("load:{}", random.below(LIGHT_LOAD_KEYS)).into_bytes();
        Some(Request::new(&[b"SET", &key, b"a value of the light load"]))
    };
    let nodes = cluster.addresses();
    Generator::connect(&nodes, config)?.run_during(&mut writes, || {
        let mut rounds = Vec::new();
        for number in 0..options.rounds {
            let victim = number % nodes.len();
            let mut round = match options.planned {
                true => shutdown::round(&mut cluster, victim, options.pause_ms)?,
                false => kill::round(&mut cluster, victim)?,
            };
            round.converge_ms = restart_and_converge(&mut cluster, victim)?;
            let (median, worst) = median_and_max(&round.downtimes_ms);
            progress.set_message(format!(
                "{}, round {}: {} ranges, median {}, worst {}, settled after {}",
                policy.name(),
                number + 1,
                round.downtimes_ms.len(),
                format_ms(median),
                format_ms(worst),
                format_ms(round.converge_ms)
            ));
            progress.advance();
            rounds.push(round);
        }
        Ok(rounds)
    })
}

/// Restarts the node, and returns the milliseconds until the cluster has converged and its leaders are balanced.
fn restart_and_converge(cluster: &mut Cluster, victim: usize) -> io::Result<f64> {
    let start = Instant::now();
    cluster.restart(victim)?;
    cluster_status::await_converged(cluster, start, are_leaders_balanced, |_| {})?;
    let elapsed = start.elapsed();
    // A lagging replica would distort the next round.
    cluster_status::run_cli(cluster, &["status", "--watch"])?;
    Ok(to_ms(elapsed))
}

/// Whether the members lead nearly equal numbers of ranges. Leadership returns to the preferred nodes some time after the
/// replicas have converged.
fn are_leaders_balanced(status: &Value) -> bool {
    let counts = || elements(&status["members"]).filter_map(|member| member["masters"].as_u64());
    let bounds = counts().min().zip(counts().max());
    bounds.is_some_and(|(min, max)| max - min <= 2)
}

/// Returns a key in each range that a node reports it leads.
fn keys_led_by(cluster: &Cluster, node: usize, prefix: &str) -> io::Result<Vec<Vec<u8>>> {
    let ranges = cluster.ranges(node)?;
    let led = elements(&ranges).filter(|range| range["role"] == "master");
    let key = |range: &Value| key_in_range(prefix, range["range"].as_u64()? as usize);
    Ok(led.filter_map(key).collect())
}
