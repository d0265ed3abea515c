//! Bounded model checking of rules 1 to 5, 8 and 9 of docs/internals/ring.md, for one range with three replicas.
//!
//! The rules are in `transition.rs`, `reads.rs`, `configuration.rs` and `crashes.rs`, the quorums in `quorum.rs`, and the
//! properties in `model.rs`. `settings.rs` and `changes.rs` check them; `mutants.rs` breaks one rule at a time.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod changes;
mod check;
mod configuration;
mod crashes;
mod history;
mod log;
mod model;
mod mutants;
mod mutation;
mod network;
mod quorum;
mod reads;
mod settings;
mod state;
mod symmetry;
mod transition;
