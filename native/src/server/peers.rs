//! Requests between the servers of a cluster: scripts that a leader runs, and commands that concern every node.

use std::pin::Pin;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use trilith::command::{Reply, Task};
use trilith::ring::driver::{Imported, Served, Service};
use trilith_session::pubsub::Announcement;

use super::replication::fence;
use super::scripting::{self, Kind, SentBy};
use super::shared::Shared;
use super::{Member, announcements, cluster, live, sentinel};

const STOPPING: Reply =
    Reply::error("TRYAGAIN the leader is shutting down: nothing was written, try again");

/// A command that every other node carries out too.
#[derive(Debug, Serialize, Deserialize)]
pub enum Broadcast {
    /// SCRIPT KILL or FUNCTION KILL. A script runs on the leader of its keys, wherever its client is.
    Kill(Kind),
    /// SCRIPT LOAD. This and the following are sent in standalone mode only.
    LoadScript(Bytes),
    /// SCRIPT FLUSH.
    FlushScripts,
    /// CONFIG SET notify-keyspace-events.
    KeyspaceEvents(i64),
    /// The subscribers of the sender.
    Subscribers {
        node: u64,
        process: u64,
        #[serde(with = "AnnouncementFields")]
        announcement: Announcement,
    },
    /// Asks for the key counts of all databases, for a node without a replica.
    CountKeys,
    /// A request of another node's Sentinel.
    Sentinel(sentinel::Request),
    /// RING FENCE, in either mode. `None` only asks for the state.
    Fence(Option<bool>),
    /// WAITAOF, in either mode.
    Fsync,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Announcement")]
struct AnnouncementFields {
    number: u64,
    restates: bool,
    counts: [Vec<(Bytes, usize)>; 3],
}

impl Broadcast {
    /// Returns the replies of the nodes that are reachable.
    pub async fn send(&self, member: &Member) -> Vec<Reply> {
        let request = postcard::to_allocvec(self).unwrap_or_default();
        member.ask_hosts(request.into()).await
    }

    /// Sends it if the nodes act as one server.
    pub async fn send_if_standalone(&self, member: &Member) {
        if member.is_standalone_cluster() {
            self.send(member).await;
        }
    }

    async fn answer(self, shared: &Shared, member: &Member) -> Reply {
        match self {
            Self::Kill(kind) => return shared.scripts.running.kill(kind),
            Self::LoadScript(body) => {
                if let Err(reply) = shared.scripts.cache.load(&body, SentBy::Load).await {
                    return reply;
                }
            }
            Self::FlushScripts => shared.scripts.cache.flush(),
            Self::KeyspaceEvents(bits) => live::set_keyspace_events(bits, shared, member).await,
            Self::Subscribers {
                node,
                process,
                announcement,
            } => return announcements::receive(node, process, announcement, shared),
            Self::CountKeys => return member.answer_count_keys().await,
            Self::Sentinel(request) => return request.answer(shared),
            Self::Fence(wanted) => return fence::set_here(wanted, shared).await,
            Self::Fsync => return cluster::fsync_here(member).await,
        }
        Reply::OK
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
    fn spawn(&self, task: Pin<Box<dyn Task>>) -> Option<Pin<Box<dyn Task>>> {
        super::scripting::spawn_slow(self.runtime.clone(), task);
        None
    }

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
            let node = shared.as_ref().and_then(|it| Some((it, it.member.get()?)));
            match (node, postcard::from_bytes::<Broadcast>(&request)) {
                (Some((shared, member)), Ok(broadcast)) => broadcast.answer(shared, member).await,
                _ => Reply::Null,
            }
        })
    }
}
