//! Hosts in virtual time: the same engine, with one seed that decides everything.
//!
//! Nothing here reads a clock, takes random numbers from the operating system or starts a thread, so it runs in a page
//! as it runs natively, and a seed repeats a run.
//!
//! A [`Simulation`] is a cluster of nodes, driven as a server drives its own ([`Driver`](trilith_cluster::ring::driver::Driver)),
//! each on a [`FaultyStorage`](trilith_store::FaultyStorage), with a network, clients and a schedule of faults. Its host steps
//! it, and it judges what clients saw and what replicas hold. A [`live::Ring`] is such a cluster that is controlled
//! from outside.
//!
//! ```no_run
//! use trilith_sim::{FaultKind, Setup, Simulation};
//! let setup = Setup { seed: 7, faults: FaultKind::ALL.to_vec(), ..Setup::default() };
//! let report = Simulation::new(setup).run(|_| {});
//! assert!(report.is_clean(), "{:?}", report.violations);
//! ```
#![cfg_attr(test, allow(clippy::disallowed_methods, clippy::disallowed_types))]
#![cfg_attr(
    target_arch = "wasm32",
    allow(
        clippy::arc_with_non_send_sync,
        reason = "there is one thread, and what is shared need not be Send there (MaybeSend)"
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
mod digest;
mod directory;
mod disk;
mod dispatch;
mod eviction;
mod faults;
mod growth;
mod health;
mod inflict;
mod invariants;
mod judge;
mod keys;
pub mod live;
mod machine;
mod named_enum;
mod network;
mod proposals;
mod replicas;
mod report;
mod requests;
mod rolling;
mod rot;
mod scripts;
mod setup;
mod shrink;
mod simulation;
mod steward;
#[cfg(test)]
mod tests;
mod transactions;
mod wire;
mod workload;

pub use faults::{Fault, FaultKind};
pub use growth::Phase;
pub use report::{Report, TransactionCounts};
pub use setup::{Scenario, Setup, mutation_name, mutation_named, sync_named};
pub use shrink::shrink;
pub use simulation::{Progress, Simulation};
pub use trilith_store::sim::TestRuntime;

// The tests reuse the node that was compiled for the library, which halves their build time.
#[cfg(test)]
use trilith_sim as _;

// The tests would spend over a tenth of their time in the system's allocator.
#[cfg(all(test, not(target_family = "wasm")))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
