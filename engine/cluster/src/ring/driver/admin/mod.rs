//! Node administration: cluster map changes, status, readiness, backups, recovery and graceful shutdown.

mod backup;
mod map;
mod readiness;
mod recovery;
mod replacement;
pub mod status;
mod stop;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use super::{Cluster, Env, Handles, Logs, Shards};
use trilith_store::{Runtime, Storage};

/// Executes operators' requests, and keeps this node's entry in the cluster map up to date.
pub struct Admin<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    logs: Arc<Logs<S, R>>,
    /// Whether a background proposal from `update_map` is in progress.
    is_updating_map: AtomicBool,
    /// The newest cluster map version that was passed to the transport to persist.
    persisting_version: AtomicU64,
}

impl<S: Storage, R: Runtime> Admin<S, R> {
    pub fn new(handles: &Handles<S, R>) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
            shards: Arc::clone(&handles.shards),
            logs: Arc::clone(&handles.logs),
            is_updating_map: AtomicBool::new(false),
            persisting_version: AtomicU64::new(0),
        }
    }
}
