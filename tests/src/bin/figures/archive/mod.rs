//! What append-only files and snapshots cost a writer, and how fast a snapshot is read back: Trilith, and the system's
//! redis-server where it can do the same.

mod latency;
mod loading;
mod throughput;

use std::io;

use serde_json::{Value, json};

use crate::figures::Outcome;
use crate::progress::Progress;

/// Writes with and without the archive, and snapshots of many keys.
#[derive(clap::Args)]
pub struct Options {
    /// Keys that a snapshot holds
    #[arg(long, default_value_t = 5_000_000)]
    keys: u64,

    /// Bytes of a value in it
    #[arg(long, default_value_t = 32)]
    value_bytes: usize,

    /// Writes measured before, and while, snapshots are written
    #[arg(long, default_value_t = 500_000)]
    writes: u64,

    /// Writes measured with the archive on, and off
    #[arg(long, default_value_t = 2_000_000)]
    archived_writes: u64,

    /// How often everything is measured
    #[arg(long, default_value_t = 3)]
    rounds: usize,
}

/// What is to be said of one part: for people and for programs.
struct Part {
    title: String,
    table: String,
    json: Value,
}

pub fn run(options: &Options) -> io::Result<Outcome> {
    let progress = Progress::new(5 * options.rounds);
    let parts = [
        ("throughput", throughput::run(options, &progress)?),
        ("latency", latency::run(options, &progress)?),
        ("loading", loading::run(options, &progress)?),
    ];
    let mut text = Vec::new();
    let mut json = json!({ "keys": options.keys, "value_bytes": options.value_bytes });
    for (name, part) in parts {
        text.push(format!("{}\n\n{}", part.title, part.table));
        json[name] = part.json;
    }
    Ok(Outcome {
        text: text.join("\n"),
        json,
    })
}
