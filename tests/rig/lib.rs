//! The harness for cross-crate tests and benchmarks: runs servers as processes, and provides a minimal client.
//!
//! The harness does not use the engine. Like a user, a test that starts a process sees only a command line, a port and a
//! directory.
#![forbid(unsafe_code)]

pub mod client;
pub mod cluster;
pub mod dead_data;
pub mod namespaces;
pub mod network;
pub mod ports;
pub mod process;
pub mod redis;
pub mod server;
mod skip;
pub mod source;

pub use client::{Client, Reply};
pub use cluster::{Cluster, ClusterOptions};
pub use redis::RedisServer;
pub use server::{Server, ServerOptions};
pub use skip::skip;
