//! Tests of the real server, as processes. They are one program, as each program takes seconds to compile and link.
//!
//! Each module is a suite: `cargo test -p trilith-tests --test processes kill::` runs one.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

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
