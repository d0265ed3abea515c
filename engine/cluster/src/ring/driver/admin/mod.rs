//! Administration of a node: changes of the map, status, readiness, backups, recovery and planned stops.

mod backup;
mod map;
mod readiness;
mod recovery;
pub mod status;
mod stop;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::{Cluster, Env, Handles, Logs, Shards};
use trilith_store::{Runtime, Storage};

/// Carries out operators' requests, and keeps this node's entry in the map up to date.
pub struct Admin<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    logs: Arc<Logs<S, R>>,
    /// A proposal to join, or to complete an upgrade, is in progress.
    is_updating_map: AtomicBool,
}

impl<S: Storage, R: Runtime> Admin<S, R> {
    pub fn new(handles: &Handles<S, R>) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
            shards: Arc::clone(&handles.shards),
            logs: Arc::clone(&handles.logs),
            is_updating_map: AtomicBool::new(false),
        }
    }
}
