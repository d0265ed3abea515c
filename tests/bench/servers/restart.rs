//! The time from starting a server after `kill -9` to its first reply with data.
//!
//! A server is never restarted twice: its first recovery may flush or rewrite its log, which would shorten the second.

use std::io;
use std::time::Duration;

use clap::value_parser;
use serde_json::json;

use crate::deployment::Deployment;
use crate::load::catalog::{GET_FIRST_KEY, GET_FIRST_SCORE, LEADERBOARD, SET_PIPELINED, Workload};
use crate::load::{MAX_ITEMS, WorkloadClients};
use crate::metrics::{BenchOutput, format_ms, format_thousands, median, to_ms};
use crate::programs::{Comparison, ComparisonArgs, Program, Setup, Topology, turn_order};
use crate::progress::Progress;
use crate::table::Table;

/// Options of the `restart` benchmark.
#[derive(clap::Args)]
pub struct Options {
    /// Number of string keys, and of leaderboard members
    #[arg(long, default_value_t = 300_000, value_parser = value_parser!(u64).range(1..=MAX_ITEMS))]
    keys: u64,

    /// Number of restarts per server with string keys
    #[arg(long, default_value_t = 3)]
    rounds: u16,

    /// Duration of the leaderboard workload before the kill; each further round adds a second
    #[arg(long, default_value_t = 60)]
    seconds: u64,

    /// Number of restarts per server after the leaderboard workload
    #[arg(long, default_value_t = 1)]
    leaderboard_rounds: u16,

    #[command(flatten)]
    comparison: ComparisonArgs,
}

/// One restart scenario, which is one row of the table.
struct Case {
    name: String,
    workload: &'static Workload,
    keys: u64,
    /// How long the workload runs, right up to the kill. With `None`, the server is killed once it is filled and idle.
    load_time: Option<Duration>,
    /// A command that reads the workload's first item.
    probe: &'static [&'static str],
    rounds: u16,
}

impl Case {
    fn measure(&self, program: &Program, setup: Setup, round: u16) -> io::Result<Duration> {
        let mut server = Deployment::start(program, setup)?;
        let mut clients = WorkloadClients::prepare(&server.addresses, self.workload, self.keys)?;
        server.await_idle()?;
        if let Some(duration) = self.load_time {
            // Logs are flushed or rewritten every few seconds. Rounds of equal length would tend to end at the same
            // point of that cycle, which decides how much is replayed.
            clients.run(duration.saturating_add(Duration::from_secs(round.into())))?;
        }
        drop(clients);
        server.time_restart(self.probe)
    }
}

fn cases(options: &Options) -> Vec<Case> {
    let keys = format_thousands(options.keys as f64);
    let strings = Case {
        name: format!("{keys} string keys"),
        workload: &SET_PIPELINED,
        keys: options.keys,
        load_time: None,
        probe: GET_FIRST_KEY,
        rounds: options.rounds,
    };
    let leaderboard = Case {
        name: format!("{} s of ZADD on {keys} members", options.seconds),
        workload: &LEADERBOARD,
        keys: options.keys,
        load_time: Some(Duration::from_secs(options.seconds)),
        probe: GET_FIRST_SCORE,
        rounds: options.leaderboard_rounds,
    };
    let cases = [strings, leaderboard].into_iter();
    cases.filter(|case| case.rounds > 0).collect()
}

pub fn run(options: &Options) -> io::Result<BenchOutput> {
    let setup = Setup {
        appendfsync: options.comparison.appendfsync,
        memory_mib: None,
        topology: Topology::Single,
    };
    let programs = options.comparison.find_programs(setup)?;
    let servers: Vec<&str> = programs.iter().map(|program| &program.name[..]).collect();
    let comparison = &Comparison::all(&programs)[0];
    let cases = cases(options);
    let rounds: usize = cases.iter().map(|case| usize::from(case.rounds)).sum();
    let progress = Progress::new(rounds * programs.len());
    let names = servers.join(" | ");
    let mut table = Table::new(&format!("Before the kill | Rounds | Ratio | {names}"));
    let mut rows = Vec::new();
    for case in cases {
        let mut times_ms = vec![Vec::new(); programs.len()];
        for round in 0..case.rounds {
            for index in turn_order(programs.len(), round) {
                let program = &programs[index];
                progress.set_message(format!("{}: {}", case.name, program.name));
                let time = case.measure(program, setup, round);
                let time = time.map_err(|error| program.annotate_error(&error))?;
                times_ms[index].push(to_ms(time));
                progress.advance();
            }
        }
        let ratio = ratio_to_fastest(&times_ms, comparison);
        let mut cells = vec![case.name.clone(), case.rounds.to_string()];
        cells.push(format!("{ratio:.2}x"));
        let medians = times_ms.iter().map(|times| median(times.iter().copied()));
        cells.extend(medians.map(format_ms));
        table.add_row(cells);
        rows.push(json!({"name": case.name, "ratio": ratio, "times_ms": times_ms}));
    }
    Ok(BenchOutput {
        text: format!(
            "Time from the start after `kill -9` to the first reply; `appendfsync {}`.\n\n{}\n\
             The ratio is Trilith's time as a multiple of {}.\n",
            setup.appendfsync.name(),
            table.markdown(),
            comparison.name,
        ),
        json: json!({"servers": servers, "restart": rows}),
    })
}

/// Returns the highest median of Trilith's per-round ratios to the other servers. `times_ms` is indexed by server and
/// round, with Trilith first.
fn ratio_to_fastest(times_ms: &[Vec<f64>], comparison: &Comparison) -> f64 {
    let ratio = |&other: &usize| {
        let rounds = times_ms[0].iter().zip(&times_ms[other]);
        median(rounds.map(|(trilith_ms, other_ms)| trilith_ms / other_ms))
    };
    comparison.others.iter().map(ratio).fold(f64::NAN, f64::max)
}
