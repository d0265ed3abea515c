//! Measures the data moved, the time taken and the client latency while nodes join and are drained.
//!
//! Three nodes are filled. Under a steady open-loop write load, two more nodes join one at a time and then leave. Finally
//! the keys are counted, and a sample of them is verified.

mod keys;
mod load;
mod movement;
mod node;
mod phase;

use std::io;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use trilith_tests::{Cluster, ClusterOptions, ServerOptions};

use crate::cluster_status::{self, ProgressSample};
use crate::metrics::{BenchOutput, format_ms, format_thousands};
use crate::options::{Appendfsync, Quorum};
use crate::progress::Progress;
use crate::table::Table;
use keys::Keys;
use load::Load;
use movement::{ExpectedMoves, VotersByRange};
use phase::PhaseStats;

/// Two nodes join and leave while clients write.
#[derive(clap::Args)]
pub struct Options {
    /// Keys that are there from the start
    #[arg(long, default_value_t = 1_000_000)]
    keys: u32,

    /// Writes, sent at their times whether or not others were answered
    #[arg(long, default_value_t = 10_000)]
    writes_per_second: u32,

    /// Bytes of a value
    #[arg(long, default_value_t = 100)]
    value_bytes: usize,

    /// How many nodes there are at first
    #[arg(long, default_value_t = 3)]
    nodes: usize,

    /// How many nodes join, and leave again
    #[arg(long, default_value_t = 2)]
    join: usize,

    /// How long the load runs before anything moves, and after
    #[arg(long, default_value_t = 20.0)]
    calm_seconds: f64,

    /// Connections to each node: one, as client libraries that pipeline have it
    #[arg(long, default_value_t = 1)]
    connections: usize,

    /// Threads of each node: all nodes share this machine
    #[arg(long, default_value_t = 1)]
    threads: usize,

    /// Syncing
    #[arg(long, value_enum, default_value = "everysec")]
    appendfsync: Appendfsync,

    /// N,W,R
    #[arg(long, default_value = "3,2,2")]
    quorum: Quorum,

    /// Values that are read at the end
    #[arg(long, default_value_t = 100_000)]
    sample: usize,
}

/// The results of one phase: data movement and client statistics.
struct PhaseResult {
    name: String,
    seconds: f64,
    movement: Option<Movement>,
    client_stats: PhaseStats,
}

/// The actual and the expected data movement of a phase.
struct Movement {
    expected: ExpectedMoves,
    /// Replicas on nodes that did not hold the range before.
    replicas: usize,
    /// Ranges whose leader changed.
    leaders: usize,
    sent_bytes: u64,
    samples: Vec<ProgressSample>,
}

pub fn run(options: &Options) -> io::Result<BenchOutput> {
    let progress = Progress::new(4 + 2 * options.join);
    let directory = tempfile::tempdir()?;
    progress.set_message(format!("starting {} nodes", options.nodes));
    let Quorum { n, w, r } = options.quorum;
    let server = ServerOptions::default()
        .appendfsync(options.appendfsync.name())
        .arguments(["--threads".to_owned(), options.threads.to_string()]);
    let mut cluster = ClusterOptions::default()
        .nodes(options.nodes)
        .quorum(n, w, r)
        .server(server)
        .start(directory.path())?;
    progress.set_message(format!("loading {} keys", options.keys));
    let keys = Arc::new(Keys::new(options.keys, options.value_bytes));
    let nodes = cluster.running();
    let nodes: Vec<_> = nodes.iter().map(|&node| cluster.address(node)).collect();
    let fill_start = Instant::now();
    keys::fill(&keys, &nodes)?;
    let fill_seconds = fill_start.elapsed().as_secs_f64();
    progress.set_message(format!("loaded in {fill_seconds:.1} s"));
    progress.advance();

    let load = Load::start(
        &nodes,
        options.connections,
        options.writes_per_second,
        &keys,
    )?;
    let phases = run_phases(options, &mut cluster, &load, &progress)?;
    load.stop();
    progress.set_message("reading the keys");
    let verification = keys::verify(&keys, &cluster, options.sample)?;
    progress.advance();
    Ok(BenchOutput {
        text: format_report(options, &phases, &verification, fill_seconds),
        json: json!({
            "keys": options.keys,
            "writes_per_second": options.writes_per_second,
            "appendfsync": options.appendfsync.name(),
            "fill_seconds": fill_seconds,
            "phases": phases.iter().map(PhaseResult::json).collect::<Vec<_>>(),
            "check": verification.json(),
        }),
    })
}

fn run_phases(
    options: &Options,
    cluster: &mut Cluster,
    load: &Arc<Load>,
    progress: &Progress,
) -> io::Result<Vec<PhaseResult>> {
    let mut phases = Vec::new();
    let steady_time = Duration::from_secs_f64(options.calm_seconds);
    // Warm up the caches and queues of both the clients and the servers.
    load.next_phase();
    sleep(steady_time.min(Duration::from_secs(3)));
    phases.push(steady_phase("before", steady_time, load, progress));
    let mut joined = Vec::new();
    for _ in 0..options.join {
        let name = format!("node {} joins", cluster.running().len() + 1);
        let (phase, node) = join(&name, cluster, load, progress, options.quorum)?;
        joined.push(node);
        phases.push(phase);
    }
    phases.push(steady_phase("between", steady_time, load, progress));
    for node in joined.into_iter().rev() {
        let name = format!("node {} leaves", cluster.running().len());
        phases.push(leave(&name, node, cluster, load, progress, options.quorum)?);
    }
    phases.push(steady_phase("after", steady_time, load, progress));
    Ok(phases)
}

fn steady_phase(name: &str, time: Duration, load: &Load, progress: &Progress) -> PhaseResult {
    progress.set_message(format!("{name}: {:.0} s of load", time.as_secs_f64()));
    let _ = load.next_phase();
    sleep(time);
    let client_stats = load.next_phase();
    progress.set_message(format!("{name}: {}", client_stats.summary()));
    progress.advance();
    PhaseResult {
        name: name.to_owned(),
        seconds: time.as_secs_f64(),
        movement: None,
        client_stats,
    }
}

fn join(
    name: &str,
    cluster: &mut Cluster,
    load: &Arc<Load>,
    progress: &Progress,
    quorum: Quorum,
) -> io::Result<(PhaseResult, usize)> {
    let before = PhaseStart::capture(cluster)?;
    load.next_phase();
    let start = Instant::now();
    let node = cluster.add()?;
    load.add_node(cluster.address(node))?;
    let id = cluster.id(node).to_owned();
    let has_joined =
        |status: &Value| cluster_status::member_status(status, &id)["copies"].as_u64() > Some(0);
    let samples = cluster_status::await_converged(cluster, start, has_joined, |sample| {
        report_progress(name, sample, load, progress)
    })?;
    let phase = before.finish(name, start, samples, cluster, load, quorum, progress)?;
    Ok((phase, node))
}

fn leave(
    name: &str,
    node: usize,
    cluster: &mut Cluster,
    load: &Load,
    progress: &Progress,
    quorum: Quorum,
) -> io::Result<PhaseResult> {
    let before = PhaseStart::capture(cluster)?;
    let id = cluster.id(node).to_owned();
    load.next_phase();
    let start = Instant::now();
    cluster_status::run_cli(cluster, &["drain", &id, "--no-wait"])?;
    let is_drained = |status: &Value| cluster_status::member_status(status, &id)["copies"] == 0;
    let samples = cluster_status::await_converged(cluster, start, is_drained, |sample| {
        report_progress(name, sample, load, progress)
    })?;
    let phase = before.finish(name, start, samples, cluster, load, quorum, progress)?;
    // The node is stopped only once it holds no replicas.
    load.remove_node(cluster.address(node));
    cluster.stop(node)?;
    cluster_status::run_cli(cluster, &["remove", &id, "--yes"])?;
    Ok(phase)
}

fn report_progress(name: &str, sample: &ProgressSample, load: &Load, progress: &Progress) {
    progress.set_message(format!(
        "{name}: {} of 257 ranges in place, {} moving, {} MB sent, p99 {}",
        sample.in_place,
        sample.moving,
        sample.sent_bytes / 1_000_000,
        format_ms(load.recent_p99()),
    ));
}

/// The cluster's replica placement and transfer counter at the start of a phase.
struct PhaseStart {
    voters: VotersByRange,
    sent_bytes: u64,
}

impl PhaseStart {
    fn capture(cluster: &Cluster) -> io::Result<Self> {
        Ok(Self {
            voters: cluster_status::voters_by_range(cluster)?,
            sent_bytes: sent_bytes(cluster)?,
        })
    }

    #[allow(clippy::too_many_arguments)]
    fn finish(
        self,
        name: &str,
        start: Instant,
        samples: Vec<ProgressSample>,
        cluster: &Cluster,
        load: &Load,
        quorum: Quorum,
        progress: &Progress,
    ) -> io::Result<PhaseResult> {
        let seconds = start.elapsed().as_secs_f64();
        let client_stats = load.next_phase();
        let after = cluster_status::voters_by_range(cluster)?;
        let status = cluster_status::status(cluster)?;
        let expected = movement::expected_moves(&self.voters, &status, usize::from(quorum.n))?;
        let (replicas, leaders) = movement::actual_moves(&self.voters, &after);
        progress.set_message(format!("{name}: {}", client_stats.summary()));
        progress.advance();
        let movement = Movement {
            expected,
            replicas,
            leaders,
            sent_bytes: sent_bytes(cluster)?.saturating_sub(self.sent_bytes),
            samples,
        };
        Ok(PhaseResult {
            name: name.to_owned(),
            seconds,
            movement: Some(movement),
            client_stats,
        })
    }
}

fn sent_bytes(cluster: &Cluster) -> io::Result<u64> {
    let status = cluster_status::status(cluster)?;
    Ok(status["progress"]["sent_bytes"].as_u64().unwrap_or(0))
}

fn format_report(
    options: &Options,
    phases: &[PhaseResult],
    verification: &keys::Verification,
    fill_seconds: f64,
) -> String {
    let mut table = Table::new(&[
        "phase",
        "time",
        "copies",
        "must",
        "masters",
        "must",
        "sent",
        "writes",
        "failed",
        "moved",
        "p50",
        "p99",
        "p99.9",
        "longest",
        "p99/before",
        "looks",
    ]);
    let baseline_p99 = phases
        .first()
        .map_or(f64::NAN, |phase| phase.client_stats.p99_ms());
    let mut failures = String::new();
    for phase in phases {
        table.add_row(phase.cells(baseline_p99));
        failures.push_str(&phase.client_stats.failures(&phase.name));
    }
    format!(
        "{} keys of {} bytes, loaded in {fill_seconds:.1} s; {} writes/s, appendfsync {}, N W R {}\n\n{}\n{failures}{}\n",
        format_thousands(f64::from(options.keys)),
        options.value_bytes,
        format_thousands(f64::from(options.writes_per_second)),
        options.appendfsync.name(),
        options.quorum.name(),
        table.text(),
        verification.text(),
    )
}

impl PhaseResult {
    fn cells(&self, baseline_p99: f64) -> Vec<String> {
        let cell =
            |format: fn(&Movement) -> String| self.movement.as_ref().map_or("-".into(), format);
        let mut cells = vec![
            self.name.clone(),
            format!("{:.1} s", self.seconds),
            cell(|movement| movement.replicas.to_string()),
            cell(|movement| movement.expected.replicas.to_string()),
            cell(|movement| movement.leaders.to_string()),
            cell(|movement| movement.expected.leaders.to_string()),
            cell(|movement| format!("{:.1} MB", movement.sent_bytes as f64 / 1e6)),
        ];
        cells.extend(self.client_stats.cells());
        cells.push(format!("{:.2}", self.client_stats.p99_ms() / baseline_p99));
        cells.push(cell(|movement| movement.samples.len().to_string()));
        cells
    }

    fn json(&self) -> Value {
        let movement = self.movement.as_ref().map(|movement| {
            let samples = movement.samples.iter().map(|sample| {
                json!({
                    "seconds": sample.seconds,
                    "in_place": sample.in_place,
                    "moving": sample.moving,
                    "sent_bytes": sample.sent_bytes,
                })
            });
            json!({
                "copies": movement.replicas,
                "copies_expected": movement.expected.replicas,
                "masters": movement.leaders,
                "masters_expected": movement.expected.leaders,
                "sent_bytes": movement.sent_bytes,
                "looks": samples.collect::<Vec<_>>(),
            })
        });
        json!({
            "phase": self.name,
            "seconds": self.seconds,
            "moved": movement,
            "clients": self.client_stats.json(),
        })
    }
}
