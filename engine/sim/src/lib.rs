//! Deterministic simulation: runs the real engine in virtual time, with all randomness derived from one seed.
//!
//! This crate reads no system clock or entropy and starts no threads, so it runs identically in a browser and natively, and
//! a seed reproduces a run.
//!
//! A [`Simulation`] is a cluster with a network, clients and a fault schedule. Each node runs the server's
//! [`Driver`](trilith_cluster::ring::driver::Driver) on a [`FaultyStorage`](trilith_store::FaultyStorage). The caller
//! advances the simulation, which checks the client histories and the replicas' state. A [`live::Ring`] is a simulated
//! cluster that is controlled interactively.
//!
//! ```no_run
//! use trilith_sim::{FaultKind, Setup, Simulation};
//! let setup = Setup { seed: 7, faults: FaultKind::ALL.to_vec(), ..Setup::default() };
//! let report = Simulation::new(setup).run(|_| {});
//! assert!(report.is_clean(), "{:?}", report.violations);
//! ```
#![forbid(unsafe_code)]
#![cfg_attr(test, allow(clippy::disallowed_methods, clippy::disallowed_types))]
#![cfg_attr(
    target_arch = "wasm32",
    allow(
        clippy::arc_with_non_send_sync,
        reason = "wasm32 is single-threaded, so shared values need not be Send (MaybeSend)"
    )
)]
// Proving that a client's task is `Send` descends through the futures of a whole node.
#![recursion_limit = "256"]

mod apps;
pub mod checkers;
mod clients;
mod clock_steps;
mod cluster;
mod convergence;
mod corruption;
mod digest;
mod directory;
mod disk;
mod dispatch;
mod eviction;
mod faults;
mod growth;
mod health;
mod inject;
mod invariants;
mod keys;
pub mod live;
mod machine;
mod named_enum;
mod network;
mod operator;
mod output;
mod proposals;
mod replicas;
mod report;
mod requests;
mod rolling_restart;
mod scripts;
mod setup;
mod shrink;
mod simulation;
#[cfg(test)]
mod tests;
mod transactions;
mod verify;
mod workload;

pub use faults::{Fault, FaultKind};
pub use growth::Phase;
pub use report::{Report, TransactionCounts};
pub use setup::{Scenario, Setup, mutation_name, parse_mutation_name, parse_sync_policy};
pub use shrink::shrink;
pub use simulation::{Progress, Simulation};
pub use trilith_store::sim::TestRuntime;

// The tests reuse the node code that was compiled for the library, which halves their build time.
#[cfg(test)]
use trilith_sim as _;

// The tests would spend over a tenth of their time in the system's allocator.
#[cfg(all(test, not(target_family = "wasm")))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
