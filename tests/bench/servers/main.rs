//! Benchmarks servers and clusters, as real processes on this machine's loopback: `benchmarks --help`. It needs Linux.
//!
//! Set `TRILITH_BIN` to the server binary. Data is kept in the directory for temporary files (`TMPDIR`), which should
//! be on a real disk.

mod cluster_status;
mod commands;
mod dead_data;
mod deployment;
mod failover;
mod growth;
mod load;
mod metrics;
mod options;
mod programs;
mod progress;
mod quorum;
mod restart;
mod table;
mod train;
mod turn;
mod workloads;

use std::io;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

use metrics::BenchOutput;

/// Benchmarks of the server binary in TRILITH_BIN, with real processes on loopback
#[derive(Parser)]
#[command(name = "benchmarks")]
struct Arguments {
    /// Output as one JSON object
    #[arg(long, global = true)]
    json: bool,

    #[command(subcommand)]
    benchmark: Benchmark,
}

#[derive(Subcommand)]
enum Benchmark {
    /// Throughput, p99 latency and CPU time of application workloads, compared with other servers
    Workloads(workloads::Options),
    /// CPU time of every common command on small and large values, compared with other servers, worst first
    Commands(commands::Options),
    /// Time to the first reply after kill -9, compared with other servers
    Restart(restart::Options),
    /// Write latency of one client for each choice of N, W and R
    Quorum(quorum::Options),
    /// Write unavailability when a node is killed or stopped
    Failover(failover::Options),
    /// Data moved and client latency while nodes join and leave
    Growth(growth::Options),
    /// Maximum write latency during reads of data that is 99 % expired or deleted
    DeadData(dead_data::Options),
    /// Training run of all workloads, which records the profile of an instrumented build
    Train,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    match run(&arguments.benchmark) {
        Ok(output) if arguments.json => println!("{}", output.json),
        Ok(output) => print!("{}", output.text),
        Err(error) => {
            eprintln!("benchmarks: {error}");
            return ExitCode::FAILURE;
        }
    }
    ExitCode::SUCCESS
}

fn run(benchmark: &Benchmark) -> io::Result<BenchOutput> {
    match benchmark {
        Benchmark::Workloads(options) => workloads::run(options),
        Benchmark::Commands(options) => commands::run(options),
        Benchmark::Restart(options) => restart::run(options),
        Benchmark::Quorum(options) => quorum::run(options),
        Benchmark::Failover(options) => failover::run(options),
        Benchmark::Growth(options) => growth::run(options),
        Benchmark::DeadData(options) => dead_data::run(options),
        Benchmark::Train => train::run(),
    }
}
