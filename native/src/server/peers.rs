//! Requests between the servers of a cluster: scripts that a leader runs, and commands that concern every node.

use std::pin::Pin;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use trilith::command::Reply;
use trilith::ring::driver::{Imported, Served, Service};

use super::Member;
use super::scripting::{self, Kind};
use super::shared::Shared;

const STOPPING: Reply =
    Reply::error("TRYAGAIN the leader is shutting down: nothing was written, try again");

/// A command that every other node carries out too.
#[derive(Debug, Serialize, Deserialize)]
pub enum Broadcast {
    /// SCRIPT KILL or FUNCTION KILL. A script runs on the leader of its keys, wherever its client is.
    Kill(Kind),
}

impl Broadcast {
    /// Returns the replies of the nodes that are reachable.
    pub async fn send(&self, member: &Member) -> Vec<Reply> {
        let request = postcard::to_allocvec(self).unwrap_or_default();
        member.ask_hosts(request.into()).await
    }

    async fn answer(self, shared: &Shared) -> Reply {
        match self {
            Self::Kill(kind) => shared.scripts.running.kill(kind),
        }
    }
}

/// Serves the other nodes for as long as the server exists.
pub struct Peers {
    shared: Weak<Shared>,
    runtime: Handle,
}

impl Peers {
    /// Must run within tokio.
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
    ) -> Pin<Box<dyn Served<T>>> {
        let (runtime, mut work) = (self.runtime.clone(), Box::pin(work));
        Box::pin(std::future::poll_fn(move |context| {
            let _within = runtime.enter();
            work.as_mut().poll(context)
        }))
    }
}

impl Service for Peers {
    fn import_script(&self, exported: Bytes) -> Pin<Box<dyn Served<Imported>>> {
        let shared = self.shared.upgrade();
        self.within_runtime(async move {
            match shared.as_ref().and_then(|it| Some((it, it.member.get()?))) {
                Some((shared, member)) => scripting::import(&exported, shared, member).await,
                None => Imported::Rejected(STOPPING),
            }
        })
    }

    fn answer(&self, request: Bytes) -> Pin<Box<dyn Served<Reply>>> {
        let shared = self.shared.upgrade();
        self.within_runtime(async move {
            match (shared, postcard::from_bytes::<Broadcast>(&request)) {
                (Some(shared), Ok(broadcast)) => broadcast.answer(&shared).await,
                _ => Reply::Null,
            }
        })
    }
}
