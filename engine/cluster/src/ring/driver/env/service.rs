//! What a node's host does for the hosts of other nodes.

use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;

use trilith_redis::command::{Reply, Script, Task};
use trilith_store::{MaybeSend, MaybeSync};

/// The result of [`Service::import_script`].
pub enum Imported {
    /// The script, ready to run.
    Script(Arc<dyn Script>),
    /// Its code was left out, and is not known here.
    NeedsCode,
    /// It cannot run. This is the reply, also of a transaction around it.
    Rejected(Reply),
}

/// Serves other nodes. It must not keep the driver alive.
pub trait Service: MaybeSend + MaybeSync + 'static {
    /// Rebuilds a script that another node has [exported](Script::export).
    fn import_script(&self, exported: Bytes) -> Pin<Box<dyn Task<Imported>>>;

    /// Answers a request from [`Driver::ask_hosts`](crate::ring::driver::Driver::ask_hosts).
    fn answer(&self, _request: Bytes) -> Pin<Box<dyn Task<Reply>>> {
        Box::pin(async { Reply::Null })
    }

    /// Runs a long task that clients wait for on a thread of normal priority. A host without such threads returns it.
    fn spawn(&self, task: Pin<Box<dyn Task>>) -> Option<Pin<Box<dyn Task>>> {
        Some(task)
    }
}
