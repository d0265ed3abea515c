//! Runs a node on the host's storage, network and clock.
//!
//! The driver consists of components, each a type with its own state and directory. `components.rs` builds them from the
//! bottom up, and ARCHITECTURE.md lists them.

mod admin;
mod api;
mod blocking;
mod client;
mod cluster;
mod compat;
mod components;
mod consistency;
mod dispatch;
mod env;
mod eviction;
mod executor;
mod expiry;
#[doc(hidden)]
pub mod fuzz;
mod handles;
mod health;
mod inbox;
mod keyspace;
mod log;
mod open;
mod proposer;
mod remote;
mod requests;
mod response;
mod route;
mod shards;
mod tick;
mod watches;

#[cfg(test)]
mod tests;

pub use admin::status::RangeStatus;
pub use api::Driver;
pub use blocking::queues::{BlockedStats, PermissionCheck};
pub use client::Client;
pub use cluster::view::View;
pub use consistency::Consistency;
pub use dispatch::batch::CommandBatch;
pub use env::counters::{DriverStats, StoreStats};
pub use env::data_limit::{DataLimit, EvictionPolicy};
pub use env::options::{
    DriverOptions, HealthOptions, NoPeers, Observer, ReplicaInteraction, StartMode, Transport,
};
pub use env::service::{ImportResult, Service};
pub use health::{Cause, Diagnosis, HostHealth, NodeCounts, Predecessor};
pub use open::OpenedStore;

pub(crate) use {
    admin::Admin, blocking::Blocking, client::Caller, cluster::Cluster, components::Components,
    dispatch::Dispatcher, env::Env, eviction::Eviction, executor::Executor, expiry::Expiry,
    handles::Handles, health::Health, keyspace::Keyspace, log::Kind, log::Logs, log::Op,
    proposer::Proposer, proposer::response_buffer::ResponseBuffer, remote::pages::RemotePages,
    requests::RequestGroup, response::Failure, response::Response, shards::Shard, shards::Shards,
    watches::Watches,
};
