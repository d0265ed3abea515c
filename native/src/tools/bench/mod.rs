//! `trilith bench`: workloads modelled on db_bench and YCSB, with their timing and reports.
//!
//! Everything is measured through [`Target`], so that tests/bench/embedded runs the same code against other stores. This
//! code must not depend on or favour any store: a target that does not support an operation must fail instead of
//! substituting a cheaper one.

pub mod collections;
pub mod command;
pub mod driver;
mod gaps;
pub mod keys;
#[cfg(test)]
mod model;
pub mod process;
pub mod reopen;
pub mod report;
pub mod target;
mod trilith;
pub mod values;
mod worker;
pub mod workload;

pub use command::BenchArgs;
pub use driver::{Session, Settings};
pub use report::PhaseReport;
pub use target::{Sync, Target, TargetOptions, WriteStats};
pub use trilith::open as open_trilith;
pub use workload::Workload;

fn error_text(error: impl std::fmt::Display) -> String {
    error.to_string()
}
