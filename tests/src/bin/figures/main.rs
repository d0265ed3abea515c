//! Measures servers and clusters, as real processes on this machine's loopback: `figures --help`.
//!
//! The server is the binary in `TRILITH_BIN`, else the one that cargo builds. Stores lie in the system's directory
//! for temporary files (`TMPDIR`), which should be on a real disk.

mod archive;
mod benchmark;
mod failover;
mod figures;
mod growth;
mod options;
mod peers;
mod progress;
mod quorum;
mod redis;
mod router;
mod server;
mod servers;
mod survey;
mod table;

use std::io;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

use figures::Outcome;

/// Measures servers and clusters, real processes on loopback
#[derive(Parser)]
#[command(name = "figures")]
struct Arguments {
    /// Answer in JSON: one object
    #[arg(long, global = true)]
    json: bool,

    #[command(subcommand)]
    what: What,
}

#[derive(Subcommand)]
enum What {
    /// How long writes stop when a node is killed, or stopped
    Failover(failover::Options),
    /// What joining and draining nodes moves, and what clients notice of it
    Growth(growth::Options),
    /// What each choice of N, W and R costs one client
    Quorum(quorum::Options),
    /// What append-only files and snapshots cost, and how fast they are read, beside Redis
    Archive(archive::Options),
    /// One node beside Redis, Valkey and Kvrocks: strings and collections, as tables in Markdown
    Peers(peers::Options),
    /// Trilith and Redis under redis-benchmark, and with replicated writes
    Redis(redis::Options),
    /// One node beside one redis-server: speed, processor time, memory, and the aims
    Server(server::Options),
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    match run(&arguments.what) {
        Ok(outcome) => {
            match arguments.json {
                true => println!("{}", outcome.json),
                false => print!("{}", outcome.text),
            }
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("figures: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(what: &What) -> io::Result<Outcome> {
    match what {
        What::Failover(options) => failover::run(options),
        What::Growth(options) => growth::run(options),
        What::Quorum(options) => quorum::run(options),
        What::Archive(options) => archive::run(options),
        What::Peers(options) => peers::run(options),
        What::Redis(options) => redis::run(options),
        What::Server(options) => server::run(options),
    }
}
