//! One node beside the system's redis-server, with the same persistence, in one run: what it is to reach, and what it does.
//!
//! A fresh server is filled for each round, and the two take turns in going first, so that a slow minute of the machine
//! falls on both. Ratios are taken within rounds.

mod idle;
mod large;
mod line;
mod load;

use std::io;

use serde_json::{Value, json};

use crate::figures::Outcome;
use crate::progress::Progress;
use crate::table::Table;

/// Speed, processor time and memory of one node beside one redis-server.
#[derive(clap::Args)]
pub struct Options {
    /// How often both are measured; medians count
    #[arg(long, default_value_t = 7)]
    rounds: usize,

    /// Requests of each test at one command at a time; four times as many with pipelines, a fifth with every write synced
    #[arg(long, default_value_t = 500_000)]
    requests: u64,

    /// Clients
    #[arg(long, default_value_t = 50)]
    clients: usize,

    /// Keys
    #[arg(long, default_value_t = 1_000_000)]
    keys: u64,

    /// Bytes of a value
    #[arg(long, default_value_t = 100)]
    value_bytes: usize,

    /// Leave out the commands on collections
    #[arg(long)]
    strings_only: bool,

    /// Connections that say nothing
    #[arg(long, default_value_t = 10_000)]
    idle: u64,

    /// The memory budget, in MiB, of the node whose data is five times as large
    #[arg(long, default_value_t = 128)]
    memory_mib: u64,
}

pub fn run(options: &Options) -> io::Result<Outcome> {
    let progress = Progress::new(2 * options.rounds + 3);
    let mut lines = load::run(options, &progress)?;
    lines.push(idle::run(options, &progress)?);
    lines.push(large::run(options, &progress)?);
    let mut table = Table::new(&["", "Trilith", "redis-server", "ratio", "aim", ""]);
    for line in &lines {
        table.row(line.cells());
    }
    let json: Vec<Value> = lines.iter().map(line::Line::json).collect();
    Ok(Outcome {
        text: format!(
            "{} clients, {} keys, values of {} bytes, append-only files; medians of {}\n\n{}",
            options.clients,
            options.keys,
            options.value_bytes,
            options.rounds,
            table.text()
        ),
        json: json!({ "rounds": options.rounds, "lines": json }),
    })
}
