//! A deterministic test harness for one range. Its replicas run on simulated disks and a simulated network that the test
//! controls, and invariants are checked at every step. It uses no files, tasks or real clock.

mod checker;
mod cluster;
mod control;
mod disk;
mod machine;
mod network;
mod random_walk;

pub(super) use cluster::Cluster;
pub(super) use disk::FsyncPolicy;
pub(super) use machine::Command;
pub(super) use random_walk::{FaultRates, RandomWalk};
