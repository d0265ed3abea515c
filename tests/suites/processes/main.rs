//! Tests that run the real server as a process. They form one binary, because each binary takes seconds to compile and
//! link.
//!
//! Each module is a suite: `cargo test -p trilith-tests --test processes kill::` runs one.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod archive;
mod archive_rdb;
mod cluster;
mod cluster_addresses;
mod cluster_faults;
mod cluster_security;
mod connections;
mod corpora;
mod differential;
mod docs;
mod isolation;
mod kill;
mod majority;
mod passwords;
mod released;
mod server;
mod sick_nodes;
mod sim;
mod soak;
mod standalone;
mod storage_faults;
mod supervisor;
mod warm_restart;
