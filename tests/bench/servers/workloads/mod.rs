//! Throughput, p99 and processor time of application workloads, on Trilith and on other servers.
//!
//! Each workload gets new servers. They take turns within a round, so that a slow minute of the machine affects all of
//! them. A turn ends only when its server is idle: background work counts as its processor time, and never delays the
//! next server.

mod chart;
mod page_cache;
mod report;

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{PossibleValue, PossibleValuesParser};
use clap::value_parser;

use crate::deployment::Deployment;
use crate::load::catalog::{STRING_BYTES, WORKLOADS, Workload};
use crate::load::{CONNECTIONS, MAX_ITEMS, WorkloadClients};
use crate::metrics::{BenchOutput, format_thousands};
use crate::programs::{Comparison, ComparisonArgs, Program, Role, Setup, Topology};
use crate::progress::Progress;
use crate::turn::{Turn, Turns};
use page_cache::PageCache;
use report::{Report, Row};

const DEFAULT_KEYS: u64 = 300_000;

/// With `--memory-mib`, the ratio of the string data's size to the memory budget.
const DATA_TO_MEMORY_RATIO: u64 = 10;

/// Options of the `workloads` benchmark.
#[derive(clap::Args)]
pub struct Options {
    /// Workloads to run [default: all]
    #[arg(long, value_delimiter = ',', value_name = "LIST", value_parser = workload_names())]
    only: Vec<String>,

    /// Number of runs of each workload on each server
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u16).range(1..))]
    rounds: u16,

    /// Duration of one run, in milliseconds
    #[arg(long, default_value_t = 1_500, value_parser = value_parser!(u64).range(1..))]
    turn_ms: u64,

    /// Number of keys, or total number of collection elements [default: 300000, or ten times what fits in --memory-mib]
    #[arg(long, value_parser = value_parser!(u64).range(1..=MAX_ITEMS))]
    keys: Option<u64>,

    /// Memory budget in MiB, for a comparison with Kvrocks on more data than memory
    #[arg(long, value_name = "MIB", value_parser = value_parser!(u64).range(8..=8_192))]
    memory_mib: Option<u64>,

    /// State of the page cache during each run
    #[arg(
        long,
        value_name = "STATE",
        default_value = "warm",
        requires = "memory_mib"
    )]
    page_cache: PageCache,

    /// Three nodes (N W R 3 2 2) against Redis with two asynchronous replicas, without the multi-slot workloads
    #[arg(long, conflicts_with = "memory_mib")]
    cluster: bool,

    /// Node that all clients connect to, in a comparison like --cluster but in standalone mode and with all workloads
    #[arg(long, value_name = "NODE", conflicts_with_all = ["memory_mib", "cluster"])]
    standalone: Option<Role>,

    /// SVG file for a chart of the throughput ratios
    #[arg(long, value_name = "FILE")]
    chart: Option<PathBuf>,

    #[command(flatten)]
    comparison: ComparisonArgs,
}

fn workload_names() -> PossibleValuesParser {
    PossibleValuesParser::new(WORKLOADS.iter().map(|workload| {
        let help = format!("{}; pipeline {}", workload.description, workload.pipeline());
        PossibleValue::new(workload.name).help(help)
    }))
}

impl Options {
    fn setup(&self) -> Setup {
        Setup {
            appendfsync: self.comparison.appendfsync,
            memory_mib: self.memory_mib,
            topology: match (self.standalone, self.cluster) {
                (Some(role), _) => Topology::Standalone(role),
                (None, true) => Topology::Cluster,
                (None, false) => Topology::Single,
            },
        }
    }

    fn keys(&self) -> u64 {
        let keys_for_budget = |mib: u64| DATA_TO_MEMORY_RATIO * (mib << 20) / STRING_BYTES;
        let keys = self.keys.or(self.memory_mib.map(keys_for_budget));
        keys.unwrap_or(DEFAULT_KEYS)
    }

    fn workloads(&self) -> io::Result<Vec<&'static Workload>> {
        let mut chosen = Vec::new();
        for workload in WORKLOADS {
            let name = workload.name;
            let is_named = self.only.iter().any(|only| only == name);
            let is_possible = workload.is_single_slot || !self.cluster;
            if is_named && !is_possible {
                let text =
                    format!("cannot run {name} with --cluster: its keys are in several slots");
                return Err(io::Error::other(text));
            }
            if is_named || (self.only.is_empty() && is_possible) {
                chosen.push(workload);
            }
        }
        Ok(chosen)
    }

    fn describe(&self) -> String {
        let three = |mode: &str| {
            format!(
                "Three nodes (N W R 3 2 2) in {mode}, or a primary with two asynchronous replicas"
            )
        };
        let nodes = match (self.setup().topology, self.memory_mib) {
            (Topology::Single, Some(mib)) => {
                let cache = format!("{:?}", self.page_cache).to_lowercase();
                format!("One node with a memory budget of {mib} MiB and a {cache} page cache")
            }
            (Topology::Single, None) => "One node".into(),
            (Topology::Cluster, _) => three("cluster mode"),
            (Topology::Standalone(Role::Leader), _) => three("standalone mode, at the leader"),
            (Topology::Standalone(Role::Follower), _) => three("standalone mode, at a follower"),
        };
        format!(
            "{nodes}; {} keys or elements, {CONNECTIONS} connections, `appendfsync {}`; {} rounds of {} ms.",
            format_thousands(self.keys() as f64),
            self.comparison.appendfsync.name(),
            self.rounds,
            self.turn_ms,
        )
    }
}

pub fn run(options: &Options) -> io::Result<BenchOutput> {
    let workloads = options.workloads()?;
    let programs = options.comparison.find_programs(options.setup())?;
    let mut report = Report {
        title: options.describe(),
        servers: Vec::from_iter(programs.iter().map(|program| program.name.clone())),
        comparisons: Comparison::all(&programs),
        rows: Vec::new(),
    };
    let progress = Progress::new(workloads.len());
    let mut failures = Vec::new();
    for workload in workloads {
        progress.set_message(workload.name);
        match measure(workload, &programs, options) {
            Ok(turns) => report.rows.push(Row { workload, turns }),
            Err(error) => {
                progress.set_message(format!("{} failed", workload.name));
                failures.push(format!("workload {} failed on {error}", workload.name));
            }
        }
        progress.advance();
    }
    if let Some(path) = &options.chart
        && failures.is_empty()
        && let Err(error) = std::fs::write(path, report.chart())
    {
        failures.push(format!("cannot write {path:?}: {error}"));
    }
    if failures.is_empty() {
        return Ok(BenchOutput {
            text: report.markdown(),
            json: report.json(),
        });
    }
    if !report.rows.is_empty() {
        failures.push(format!("\ncompleted workloads:\n\n{}", report.markdown()));
    }
    Err(io::Error::other(failures.join("\n")))
}

/// Runs one workload. An error starts with the server's name.
fn measure(workload: &Workload, programs: &[Program], options: &Options) -> io::Result<Turns> {
    let prepare = |program| {
        let server = Deployment::start(program, options.setup())?;
        let clients = WorkloadClients::prepare(&server.addresses, workload, options.keys())?;
        server.await_idle()?;
        Ok((clients, server))
    };
    let mut servers = Vec::new();
    for program in programs {
        servers.push(prepare(program).map_err(|error| program.annotate_error(&error))?);
    }

    Turns::take(programs, options.rounds, |index| {
        let (clients, server) = &mut servers[index];
        let mut turn = || {
            Turn::run(
                clients,
                server,
                Duration::from_millis(options.turn_ms),
                true,
            )
        };
        match options.memory_mib {
            Some(_) => options.page_cache.during(server.directory.path(), turn),
            None => turn(),
        }
    })
}
