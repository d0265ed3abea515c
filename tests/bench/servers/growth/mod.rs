//! Measures the data moved, the time taken and the client latency while nodes join and are drained.
//!
//! Three nodes are filled. Under a steady open-loop write load, two more nodes join one at a time and then leave. Finally
//! the keys are counted, and a sample of them is verified.

mod keys;
mod load;
mod movement;
mod report;

use std::io;
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use trilith_store::random::Random;
use trilith_tests::Cluster;

use crate::cluster_status::{self, ProgressSample, replicas_of, run_cli, voters_by_range};
use crate::load::{Config, Generator, Pacing};
use crate::metrics::{BenchOutput, format_ms, format_thousands};
use crate::options::{Appendfsync, Quorum};
use crate::progress::Progress;
use keys::Keys;
use load::{PhaseStats, Writes};
use movement::Moves;
use report::{Movement, Phase};

const MAX_REDIRECTS: u64 = 16;
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// The longest time for which the load runs before the first phase, to warm up caches and queues.
const WARM_UP: Duration = Duration::from_secs(3);

/// Options of the `growth` benchmark: nodes that join and leave under a write load.
#[derive(clap::Args)]
pub struct Options {
    /// Number of preloaded keys
    #[arg(long, default_value_t = 1_000_000)]
    keys: u32,

    /// Write rate of the open-loop load
    #[arg(long, default_value_t = 10_000)]
    writes_per_second: u32,

    /// Value size in bytes
    #[arg(long, default_value_t = 100)]
    value_bytes: usize,

    /// Initial number of nodes
    #[arg(long, default_value_t = 3)]
    nodes: usize,

    /// Number of nodes that join and then leave
    #[arg(long, default_value_t = 2)]
    join: usize,

    /// Duration of each steady phase: before the joins, after them, and after the drains
    #[arg(long, default_value_t = 20.0)]
    calm_seconds: f64,

    /// Connections per node; client libraries that pipeline use one
    #[arg(long, default_value_t = 1)]
    connections: usize,

    /// Threads per node; all nodes share this machine
    #[arg(long, default_value_t = 1)]
    threads: usize,

    /// Fsync policy
    #[arg(long, value_enum, default_value = "everysec")]
    appendfsync: Appendfsync,

    /// Replication factor, write quorum and read quorum, as N,W,R
    #[arg(long, default_value = "3,2,2")]
    quorum: Quorum,

    /// Number of values to verify at the end
    #[arg(long, default_value_t = 100_000)]
    sample: usize,
}

pub fn run(options: &Options) -> io::Result<BenchOutput> {
    let progress = Progress::new(4 + 2 * options.join);
    let directory = tempfile::tempdir()?;
    progress.set_message(format!("starting {} nodes", options.nodes));
    let threads = ["--threads", &options.threads.to_string()];
    let server = options.appendfsync.server().arguments(threads);
    let cluster = options.quorum.cluster().nodes(options.nodes).server(server);
    let mut cluster = cluster.start(directory.path())?;

    progress.set_message(format!("loading {} keys", options.keys));
    let mut keys = Keys::new(options.keys as usize, options.value_bytes);
    let fill_start = Instant::now();
    keys.fill(&cluster.addresses())?;
    let fill_seconds = fill_start.elapsed().as_secs_f64();
    progress.set_message(format!("loaded in {fill_seconds:.1} s"));
    progress.advance();

    let phases = run_phases(options, &mut cluster, &mut keys, &progress)?;
    progress.set_message("reading the keys");
    let verification = keys.verify(&cluster, options.sample)?;
    progress.advance();
    Ok(BenchOutput {
        text: format!(
            "{} keys of {} bytes, loaded in {fill_seconds:.1} s; {} writes/s, appendfsync {}, N W R {}\n\n{}{}\n",
            format_thousands(f64::from(options.keys)),
            options.value_bytes,
            format_thousands(f64::from(options.writes_per_second)),
            options.appendfsync.name(),
            options.quorum.name(),
            report::text(&phases),
            verification.text(),
        ),
        json: json!({
            "keys": options.keys,
            "writes_per_second": options.writes_per_second,
            "appendfsync": options.appendfsync.name(),
            "fill_seconds": fill_seconds,
            "phases": phases.iter().map(Phase::json).collect::<Vec<_>>(),
            "check": verification.json(),
        }),
    })
}

fn run_phases(
    options: &Options,
    cluster: &mut Cluster,
    keys: &mut Keys,
    progress: &Progress,
) -> io::Result<Vec<Phase>> {
    let config = Config {
        clients: options.connections,
        is_cluster_aware: true,
        max_redirects: Some(MAX_REDIRECTS),
        pacing: Pacing::OpenLoop(options.writes_per_second),
        error_pause: Some(Duration::ZERO),
        timeout: REPLY_TIMEOUT,
    };
    let mut generator = Generator::connect(&cluster.addresses(), config)?;
    let stats = &PhaseStats::default();
    let mut writes = Writes {
        keys,
        stats,
        random: Random::new(2),
    };
    let scenario = Scenario {
        options,
        cluster,
        stats,
        progress,
        phases: Vec::new(),
    };
    let (phases, _) = generator.run_during(&mut writes, || scenario.run())?;
    Ok(phases)
}

/// Changes the cluster while the load runs, and records each phase.
struct Scenario<'a> {
    options: &'a Options,
    cluster: &'a mut Cluster,
    stats: &'a PhaseStats,
    progress: &'a Progress,
    phases: Vec<Phase>,
}

impl Scenario<'_> {
    fn run(mut self) -> io::Result<Vec<Phase>> {
        let steady_time = Duration::from_secs_f64(self.options.calm_seconds);
        sleep(steady_time.min(WARM_UP));
        self.run_steady_phase("before", steady_time);
        let extra_nodes = self.options.nodes..self.options.nodes + self.options.join;
        for node in extra_nodes.clone() {
            self.rebalance(node, "joins", Cluster::add, |replicas| replicas > 0)?;
        }
        self.run_steady_phase("between", steady_time);
        for node in extra_nodes.rev() {
            let id = self.cluster.id(node).to_owned();
            let drain = |cluster: &mut Cluster| run_cli(cluster, &["drain", &id, "--no-wait"]);
            self.rebalance(node, "leaves", drain, |replicas| replicas == 0)?;
            self.cluster.stop(node)?;
            run_cli(self.cluster, &["remove", &id, "--yes"])?;
        }
        self.run_steady_phase("after", steady_time);
        Ok(self.phases)
    }

    fn run_steady_phase(&mut self, name: &str, time: Duration) {
        let seconds = time.as_secs_f64();
        self.progress
            .set_message(format!("{name}: {seconds:.0} s of load"));
        self.stats.next_phase();
        sleep(time);
        self.record(Phase {
            name: name.to_owned(),
            seconds,
            movement: None,
            writes: self.stats.next_phase(),
        });
    }

    /// Applies `change`, and waits until the cluster has converged and `is_done` holds for the number of replicas on `node`.
    fn rebalance<T>(
        &mut self,
        node: usize,
        verb: &str,
        change: impl FnOnce(&mut Cluster) -> io::Result<T>,
        is_done: fn(u64) -> bool,
    ) -> io::Result<()> {
        let name = format!("node {} {verb}", node + 1);
        let before = voters_by_range(self.cluster)?;
        let sent_before = sent_bytes(&cluster_status::status(self.cluster)?);
        self.stats.next_phase();
        let start = Instant::now();
        change(self.cluster)?;
        let id = self.cluster.id(node);
        let is_done = |status: &Value| replicas_of(status, id).is_some_and(is_done);
        let show = |sample: &ProgressSample| self.show_progress(&name, sample);
        let samples = cluster_status::await_converged(self.cluster, start, is_done, show)?;
        let seconds = start.elapsed().as_secs_f64();
        let writes = self.stats.next_phase();

        let status = cluster_status::status(self.cluster)?;
        let movement = Some(Movement {
            expected: Moves::expected(&before, &status, self.options.quorum.n.into())?,
            actual: Moves::between(&before, &voters_by_range(self.cluster)?),
            sent_bytes: sent_bytes(&status).saturating_sub(sent_before),
            samples,
        });
        self.record(Phase {
            name,
            seconds,
            movement,
            writes,
        });
        Ok(())
    }

    fn show_progress(&self, name: &str, sample: &ProgressSample) {
        self.progress.set_message(format!(
            "{name}: {} of 257 ranges in place, {} moving, {} MB sent, p99 {}",
            sample.placed_ranges,
            sample.moving_ranges,
            sample.sent_bytes / 1_000_000,
            format_ms(self.stats.recent_p99_ms()),
        ));
    }

    fn record(&mut self, phase: Phase) {
        self.progress.set_message(phase.summary());
        self.progress.advance();
        self.phases.push(phase);
    }
}

fn sent_bytes(status: &Value) -> u64 {
    status["progress"]["sent_bytes"].as_u64().unwrap_or(0)
}
