//! Multi-process clusters under faults and load: client histories are linearizable, and no acknowledged write is lost.
//!
//! Plain and cluster-aware clients share a few dozen keys, and record every invocation and reply. After the cluster has
//! recovered, the simulator's checkers verify the history.
#![cfg(unix)]

mod client;
mod fixture;
mod full_disk;
mod keys;
mod kills;
mod load;
mod partition;
mod pause;
mod permit;
pub mod proxies;
mod recorder;
mod verify;
