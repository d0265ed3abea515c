//! Measures write unavailability in the ranges that a node leads when it is killed, or stopped with SIGTERM.

mod kill;
mod load;
mod shutdown;

use std::io;
use std::path::Path;
use std::time::Instant;

use serde_json::{Value, json};
use trilith_tests::{Cluster, ClusterOptions, ServerOptions};

use crate::cluster_status;
use crate::metrics::{BenchOutput, format_ms, median_and_max};
use crate::options::{Appendfsync, Quorum};
use crate::progress::Progress;
use crate::router::RANGE_COUNT;
use crate::table::Table;

/// Three nodes under light load, one of which dies in each round.
#[derive(clap::Args)]
pub struct Options {
    /// How often a node dies
    #[arg(long, default_value_t = 20)]
    rounds: usize,

    /// Stop nodes with SIGTERM in place of killing them
    #[arg(long)]
    planned: bool,

    /// Syncing, one or more
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "everysec,always"
    )]
    appendfsync: Vec<Appendfsync>,

    /// N,W,R
    #[arg(long, default_value = "3,2,2")]
    quorum: Quorum,

    /// Clients of the light load
    #[arg(long, default_value_t = 4)]
    clients: usize,

    /// What they write together
    #[arg(long, default_value_t = 1_000)]
    writes_per_second: u32,

    /// With --planned: how long a writer of a range rests between two writes
    #[arg(long, default_value_t = 10)]
    pause_ms: u64,
}

/// The results of one failover round.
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
    let mut table = Table::new(&[
        "appendfsync",
        "rounds",
        "ranges",
        "median",
        "90 %",
        "worst",
        "rounds' worst, median",
        "settled again, median",
        "worst",
    ]);
    let mut remarks = String::new();
    let mut results = Vec::new();
    for &policy in &options.appendfsync {
        let directory = tempfile::tempdir()?;
        let (rounds, load) = measure(options, policy, directory.path(), &progress)?;
        let downtimes_ms: Vec<f64> = rounds
            .iter()
            .flat_map(|round| round.downtimes_ms.clone())
            .collect();
        let worst: Vec<f64> = rounds
            .iter()
            .map(|round| median_and_max(&round.downtimes_ms).1)
            .collect();
        let converge_ms: Vec<f64> = rounds.iter().map(|round| round.converge_ms).collect();
        let (median, highest) = median_and_max(&downtimes_ms);
        table.add_row(vec![
            policy.name().into(),
            rounds.len().to_string(),
            downtimes_ms.len().to_string(),
            format_ms(median),
            format_ms(p90(&downtimes_ms)),
            format_ms(highest),
            format_ms(median_and_max(&worst).0),
            format_ms(median_and_max(&converge_ms).0),
            format_ms(median_and_max(&converge_ms).1),
        ]);
        remarks.push_str(&load.text(policy.name()));
        results.push(json!({
            "appendfsync": policy.name(),
            "median_ms": median,
            "p90_ms": p90(&downtimes_ms),
            "worst_ms": highest,
            "rounds": rounds.iter().map(Round::json).collect::<Vec<_>>(),
            "load": load.json(),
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

fn p90(samples: &[f64]) -> f64 {
    let mut samples = samples.to_vec();
    samples.sort_by(f64::total_cmp);
    samples
        .get(samples.len() * 9 / 10)
        .copied()
        .unwrap_or(f64::NAN)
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

fn measure(
    options: &Options,
    policy: Appendfsync,
    directory: &Path,
    progress: &Progress,
) -> io::Result<(Vec<Round>, load::LoadStats)> {
    progress.set_message(format!("starting three nodes under {}", policy.name()));
    let Quorum { n, w, r } = options.quorum;
    let mut cluster = ClusterOptions::default()
        .quorum(n, w, r)
        .server(ServerOptions::default().appendfsync(policy.name()))
        .start(directory)?;
    let nodes: Vec<_> = cluster
        .running()
        .into_iter()
        .map(|node| cluster.address(node))
        .collect();
    let load = load::Load::start(&nodes, options.clients, options.writes_per_second)?;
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
    Ok((rounds, load.stop()))
}

/// Restarts the node, and returns the milliseconds until the cluster has converged and its leaders are balanced.
fn restart_and_converge(cluster: &mut Cluster, victim: usize) -> io::Result<f64> {
    let start = Instant::now();
    cluster.restart(victim)?;
    cluster_status::await_converged(cluster, start, are_leaders_balanced, |_| {})?;
    let elapsed = start.elapsed();
    // A lagging replica would distort the next round.
    cluster_status::run_cli(cluster, &["status", "--watch"])?;
    Ok(elapsed.as_secs_f64() * 1e3)
}

/// Whether the members lead nearly equal numbers of ranges. Leadership returns to the preferred nodes some time after the
/// replicas have converged.
fn are_leaders_balanced(status: &Value) -> bool {
    let members = status["members"].as_array().map_or(&[][..], Vec::as_slice);
    let leader_counts: Vec<u64> = members
        .iter()
        .filter_map(|member| member["masters"].as_u64())
        .collect();
    let (min, max) = (leader_counts.iter().min(), leader_counts.iter().max());
    min.zip(max).is_some_and(|(min, max)| max - min <= 2)
}

/// Returns the ranges that a node reports it leads.
fn led_ranges(cluster: &Cluster, node: usize) -> io::Result<Vec<usize>> {
    let ranges = cluster.ranges(node)?;
    let ranges = ranges.as_array().map_or(&[][..], Vec::as_slice);
    let led_ranges = ranges.iter().filter(|range| range["role"] == "master");
    let numbers = led_ranges.filter_map(|range| usize::try_from(range["range"].as_u64()?).ok());
    // Exclude the meta range.
    Ok(numbers.filter(|number| *number < RANGE_COUNT).collect())
}
