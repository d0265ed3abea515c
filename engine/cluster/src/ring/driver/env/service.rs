//! The interface through which a node's host (the embedding program) handles scripts and queries from other nodes.

use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;

use trilith_redis::command::{Reply, Script, Task};
use trilith_store::{MaybeSend, MaybeSync};

/// The result of [`Service::import_script`].
pub enum ImportResult {
    /// The script, ready to run.
    Script(Arc<dyn Script>),
    /// The script's code was omitted, and this node does not have it.
    NeedsCode,
    /// The script cannot run. Holds the reply to the script, or to an enclosing transaction.
    Rejected(Reply),
}

/// Handles requests from other nodes' hosts. It must not keep the driver alive.
pub trait Service: MaybeSend + MaybeSync + 'static {
    /// Rebuilds a script that another node has [exported](Script::export).
    fn import_script(&self, exported: Bytes) -> Pin<Box<dyn Task<ImportResult>>>;

    /// Handles a request from [`Driver::query_hosts`](crate::ring::driver::Driver::query_hosts).
    fn handle_query(&self, _request: Bytes) -> Pin<Box<dyn Task<Reply>>> {
        Box::pin(async { Reply::Null })
    }

    /// Runs a long task on a thread of normal priority, because clients wait for the task. A host without such threads
    /// returns the task to the caller.
    fn spawn(&self, task: Pin<Box<dyn Task>>) -> Option<Pin<Box<dyn Task>>> {
        Some(task)
    }
}
