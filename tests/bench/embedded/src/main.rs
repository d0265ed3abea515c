//! Compares Trilith with RocksDB, fjall and redb under the same workloads, durability and memory budget.

mod child;
mod compare;
mod engines;
mod fjall_target;
mod raw_file;
mod redb_target;
mod rocksdb;
mod rocksdb_ffi;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

#[derive(Parser)]
#[command(about, version)]
struct Arguments {
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    Compare(compare::CompareArgs),
    /// The child process that `compare` starts for each engine.
    #[command(hide = true)]
    Engine,
}

fn main() -> ExitCode {
    let result = match Arguments::parse().action {
        Action::Compare(args) => compare::run(&args),
        Action::Engine => child::serve(),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

/// Converts an error to the text in which targets report it.
fn error_text(error: impl std::fmt::Display) -> String {
    error.to_string()
}
