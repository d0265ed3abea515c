//! The processor time and throughput of every common command, on small and large values, beside other servers.
//!
//! The workloads show what applications get. This benchmark finds the commands that they do not cover, and ranks them so
//! that the next one to profile is on top. Servers take turns, as in [`crate::workloads`].

pub mod cases;
mod report;

use std::io;
use std::time::Duration;

use clap::value_parser;

use crate::deployment::Deployment;
use crate::load::{MAX_ITEMS, WorkloadClients};
use crate::metrics::BenchOutput;
use crate::programs::{ComparisonArgs, Program, Setup, Topology};
use crate::progress::Progress;
use crate::turn::{Turn, Turns};
use cases::{Case, DataSet};
use report::{Report, Row};

/// Options of the `commands` benchmark.
#[derive(clap::Args)]
pub struct Options {
    /// Run only the cases whose label, such as `ZADD on one large sorted set`, contains one of these texts
    #[arg(long, value_delimiter = ',', value_name = "LIST")]
    only: Vec<String>,

    /// Number of cases to print, from the worst
    #[arg(long, default_value_t = 20, value_name = "COUNT")]
    worst: usize,

    /// Number of runs of each case on each server
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u16).range(1..))]
    rounds: u16,

    /// Duration of one run, in milliseconds
    #[arg(long, default_value_t = 300, value_parser = value_parser!(u64).range(1..))]
    turn_ms: u64,

    /// Number of keys, or total number of collection elements
    #[arg(long, default_value_t = 320_000, value_parser = value_parser!(u64).range(3_200..=MAX_ITEMS))]
    keys: u64,

    #[command(flatten)]
    comparison: ComparisonArgs,
}

impl Options {
    fn setup(&self) -> Setup {
        Setup {
            appendfsync: self.comparison.appendfsync,
            memory_mib: None,
            topology: Topology::Single,
        }
    }

    fn selects(&self, set: &str, case: &Case) -> bool {
        let label = format!("{} on {set}", case.name()).to_lowercase();
        self.only.is_empty()
            || self
                .only
                .iter()
                .any(|text| label.contains(&text.to_lowercase()))
    }
}

pub fn run(options: &Options) -> io::Result<BenchOutput> {
    let mut sets = cases::data_sets();
    for set in &mut sets {
        set.cases.retain(|case| options.selects(set.name, case));
    }
    sets.retain(|set| !set.cases.is_empty());
    if sets.is_empty() {
        return Err(io::Error::other(
            "--only matches no command and no data set",
        ));
    }
    let programs = options.comparison.find_programs(options.setup())?;
    let progress = Progress::new(sets.iter().map(|set| set.cases.len()).sum());
    let mut rows = Vec::new();
    for set in &sets {
        let start = |program: &Program| {
            start(program, set, options).map_err(|error| program.annotate_error(&error))
        };
        let mut servers: Vec<_> = programs.iter().map(start).collect::<io::Result<_>>()?;
        for case in &set.cases {
            let label = format!("{}, {}", case.name(), set.name);
            progress.set_message(label.clone());
            let failed = |error| io::Error::other(format!("{label} failed on {error}"));
            rows.push(Row {
                command: case.name(),
                data: set.name,
                turns: measure(case, &programs, &mut servers, options).map_err(failed)?,
            });
            progress.advance();
        }
    }
    let report = Report::new(&programs, rows);
    Ok(BenchOutput {
        text: report.markdown(options.worst),
        json: report.json(),
    })
}

/// Starts a server, and writes a data set.
fn start(
    program: &Program,
    set: &DataSet,
    options: &Options,
) -> io::Result<(WorkloadClients, Deployment)> {
    let server = Deployment::start(program, options.setup())?;
    let clients = set.write(&server, options.keys)?;
    server.await_idle()?;
    Ok((clients, server))
}

/// Runs one case. An error starts with the server's name.
fn measure(
    case: &Case,
    programs: &[Program],
    servers: &mut [(WorkloadClients, Deployment)],
    options: &Options,
) -> io::Result<Turns> {
    Turns::take(programs, options.rounds, |index| {
        let (clients, server) = &mut servers[index];
        clients.set_iteration(&case.commands, case.repetitions())?;
        Turn::run(
            clients,
            server,
            Duration::from_millis(options.turn_ms),
            case.is_write,
        )
    })
}
