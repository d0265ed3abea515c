//! Trilith beside RocksDB, fjall and redb: the same workloads, the same durability, the same budget.

mod bare;
mod child;
mod compare;
mod engines;
mod fjall_target;
mod redb_target;
mod rocksdb;
mod rocksdb_ffi;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(about, version)]
struct Arguments {
    #[command(subcommand)]
    what: What,
}

#[derive(Subcommand)]
enum What {
    Compare(compare::CompareArgs),
    /// The child process that `compare` starts for each engine.
    #[command(hide = true)]
    Engine,
}

fn main() -> ExitCode {
    let result = match Arguments::parse().what {
        What::Compare(args) => compare::run(&args),
        What::Engine => child::serve(),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}
