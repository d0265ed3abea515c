//! Serves requests from other nodes: scripts that run on the leader, and commands that are broadcast to every node.

use std::pin::Pin;
use std::sync::{Arc, LazyLock, Weak};

use bytes::Bytes;
use tokio::runtime::Handle;
use trilith_cluster::ring::driver::{ImportResult, Service};
use trilith_frontend::broadcast::Broadcast;
use trilith_frontend::{peers, scripting};
use trilith_redis::command::{Reply, Task};

use crate::block_on;
use crate::embedded::io_pool::Workers;
use crate::server::Member;
use crate::server::shared::Shared;

const STOPPING: Reply =
    Reply::error("TRYAGAIN the leader is shutting down: nothing was written, try again");

/// The maximum number of concurrent slow scripts; further ones are queued. Their threads have normal priority, because a
/// script that is retried blocks the node's writes.
const MAX_THREADS: usize = 8;

static THREADS: LazyLock<Workers> = LazyLock::new(|| Workers::new("trilith-script", MAX_THREADS));

/// Runs a slow script, or another long task that a client waits for.
pub fn spawn_slow(runtime: Handle, task: Pin<Box<dyn Task>>) {
    THREADS.queue().submit(move || {
        let _guard = runtime.enter();
        block_on(task);
    });
}

/// Handles requests from other nodes for the lifetime of the server.
pub struct PeerService {
    shared: Weak<Shared>,
    runtime: Handle,
}

impl PeerService {
    /// Must be called within a tokio runtime.
    pub fn new(shared: &Arc<Shared>) -> Self {
        Self {
            shared: Arc::downgrade(shared),
            runtime: Handle::current(),
        }
    }

    /// Polls `work` within tokio, as the driver's tasks may run on other threads.
    fn within_runtime<T>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Pin<Box<dyn Task<T>>> {
        let (runtime, mut work) = (self.runtime.clone(), Box::pin(work));
        Box::pin(std::future::poll_fn(move |context| {
            let _guard = runtime.enter();
            work.as_mut().poll(context)
        }))
    }
}

/// Returns the server's state and its node, unless the server has stopped.
fn with_member(shared: &Option<Arc<Shared>>) -> Option<(&Arc<Shared>, &Member)> {
    let shared = shared.as_ref()?;
    Some((shared, shared.extension.member.get()?))
}

impl Service for PeerService {
    fn spawn(&self, task: Pin<Box<dyn Task>>) -> Option<Pin<Box<dyn Task>>> {
        spawn_slow(self.runtime.clone(), task);
        None
    }

    fn import_script(&self, exported: Bytes) -> Pin<Box<dyn Task<ImportResult>>> {
        let shared = self.shared.upgrade();
        self.within_runtime(async move {
            match with_member(&shared) {
                Some((shared, member)) => scripting::import(&exported, shared, member).await,
                None => ImportResult::Rejected(STOPPING),
            }
        })
    }

    fn handle_query(&self, request: Bytes) -> Pin<Box<dyn Task<Reply>>> {
        let shared = self.shared.upgrade();
        self.within_runtime(async move {
            let broadcast = postcard::from_bytes::<Broadcast>(&request).ok();
            match with_member(&shared).zip(broadcast) {
                Some(((shared, member), broadcast)) => {
                    peers::handle(broadcast, shared, member).await
                }
                None => Reply::Null,
            }
        })
    }
}
