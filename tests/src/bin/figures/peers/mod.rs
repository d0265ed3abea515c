//! Trilith beside Redis, Valkey and Kvrocks, in one run.
//!
//! The servers of a section are started and filled once. Then they take short turns at each workload, another one first
//! in each round, so that a slow minute of the machine falls on all. A turn ends when its server is idle again.

mod clients;
mod large;
mod report;
mod sections;
mod servers;

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::json;

use crate::figures::Outcome;
use crate::progress::Progress;
use report::{Report, Turn};
use sections::{Section, Workload};
use servers::{Program, Running};

/// Throughput, p99 and processor time of several servers.
#[derive(clap::Args)]
pub struct Options {
    /// What to measure; everything if not given
    #[arg(long, value_enum, value_delimiter = ',')]
    sections: Vec<Section>,

    /// Where redis-server, valkey-server and kvrocks are: in DIR, DIR/bin or DIR/*/bin; on PATH if not given
    #[arg(long, value_name = "DIR")]
    servers: Option<PathBuf>,

    /// Another build of Trilith, to compare with in the sections on strings
    #[arg(long, value_name = "PROGRAM")]
    baseline: Option<PathBuf>,

    /// Turns of each server at each workload; medians count
    #[arg(long, default_value_t = 7, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,

    /// About how long a turn takes, in milliseconds
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u64).range(1..))]
    turn_ms: u64,

    /// Clients
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u16).range(1..))]
    clients: u16,

    /// Keys of the sections strings, synced and restart
    #[arg(long, default_value_t = 500_000, value_parser = clap::value_parser!(u64).range(1..))]
    keys: u64,

    /// Bytes of a string, and of a value in a large list, hash or stream
    #[arg(long, default_value_t = 100)]
    value_bytes: usize,

    /// Elements of the large hash and sorted set; the list and the stream have a fifth of that
    #[arg(long, default_value_t = 5_000_000, value_parser = clap::value_parser!(u64).range(5..))]
    elements: u64,

    /// The memory budget of Trilith and Kvrocks, in MiB, where the data is to fit; their defaults if not given
    #[arg(long)]
    memory_mib: Option<u64>,

    /// Their budget in the sections cold and large-cold, in MiB
    #[arg(long, default_value_t = 128, value_parser = clap::value_parser!(u64).range(8..))]
    cold_memory_mib: u64,
}

impl Options {
    fn turn(&self) -> Duration {
        Duration::from_millis(self.turn_ms)
    }
}

pub fn run(options: &Options) -> io::Result<Outcome> {
    let programs = Program::find_all(options)?;
    let sections = match &options.sections[..] {
        [] => clap::ValueEnum::value_variants(),
        chosen => chosen,
    };
    let progress = Progress::new(sections.len());
    let (mut texts, mut json) = (Vec::new(), Vec::new());
    for &section in sections {
        let report = measure(section, &programs, options, &progress)?;
        texts.push(report.markdown());
        json.push(report.json());
        progress.step();
    }
    Ok(Outcome {
        text: texts.join("\n"),
        json: json!({ "rounds": options.rounds, "sections": json }),
    })
}

fn measure(
    section: Section,
    programs: &[Program],
    options: &Options,
    progress: &Progress,
) -> io::Result<Report> {
    let mut servers = Vec::new();
    for program in programs
        .iter()
        .filter(|program| section.is_for(program.kind))
    {
        progress.say(format!("{section:?}: filling {}", program.name));
        let server = Running::start(program, section.setup(options))?;
        section
            .fill(server.address, options)
            .map_err(|error| server.blame(&error))?;
        server.await_idle()?;
        servers.push(server);
    }
    let title = format!("{}; {} rounds.", section.title(options), options.rounds);
    let mut report = Report::new(
        title,
        servers.iter().map(|server| server.name.clone()).collect(),
    );
    for workload in section.workloads(options) {
        progress.say(format!("{section:?}: {}", workload.name));
        let turns = take_turns(&mut servers, options.rounds, |server, before| {
            turn(&workload, server, before, options)
        })?;
        report.add_turns(workload.name, turns);
    }
    match section {
        Section::Restart => {
            let times = take_turns(&mut servers, options.rounds, |server, _| server.restart())?;
            report.add_times("first reply after `kill -9`", times);
        }
        Section::Large | Section::LargeCold => {
            let found = take_turns(&mut servers, 1, |server, _| large::delete_hash(server))?;
            let (took, waited) = found
                .into_iter()
                .map(|turns| turns.into_iter().unzip())
                .unzip();
            report.add_times("DEL of the hash, once", took);
            report.add_times("longest SET of another client meanwhile", waited);
        }
        _ => {}
    }
    Ok(report)
}

/// The results of `turn` by server and round. It is given the server's results so far.
fn take_turns<T>(
    servers: &mut [Running],
    rounds: u16,
    turn: impl Fn(&mut Running, &[T]) -> io::Result<T>,
) -> io::Result<Vec<Vec<T>>> {
    let mut results: Vec<Vec<T>> = servers.iter().map(|_| Vec::new()).collect();
    for round in 0..usize::from(rounds) {
        for place in 0..servers.len() {
            let at = (round + place) % servers.len();
            let result = turn(&mut servers[at], &results[at]);
            results[at].push(result.map_err(|error| servers[at].blame(&error))?);
        }
    }
    Ok(results)
}

fn turn(
    workload: &Workload,
    server: &Running,
    before: &[Turn],
    options: &Options,
) -> io::Result<Turn> {
    let rate = match before.last() {
        Some(last) => last.speed.per_second,
        None => workload.estimate_rate(server.address)?,
    };
    let worked = server.processor_time()?;
    let speed = workload.run(server.address, before.len(), rate, options)?;
    server.await_idle()?;
    let processor = server.processor_time()?.saturating_sub(worked);
    Ok(Turn { speed, processor })
}
