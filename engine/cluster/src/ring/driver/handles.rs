//! The lower layers of a driver, passed to the constructors of the components above them. Each component keeps only the
//! layers that it needs.

use std::sync::Arc;

use super::{Cluster, Env, Logs, Shards};
use trilith_store::{Runtime, Storage};

/// Shared references to the driver's lower layers. Each layer uses only the layers listed before it.
pub struct Handles<S: Storage, R: Runtime> {
    pub env: Arc<Env<S, R>>,
    pub cluster: Arc<Cluster<S, R>>,
    pub shards: Arc<Shards<S, R>>,
    pub logs: Arc<Logs<S, R>>,
}
