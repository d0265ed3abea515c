//! Requests that a node sends to all others.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use trilith_redis::command::Reply;
use trilith_session::pubsub::Announcement;

use crate::Host;
use crate::replication::fence;
use crate::scripting::{Kind, SentBy};
use crate::{Shared, announcements, consistency, live, stats};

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
        /// Its node ID.
        node: u64,
        /// Its run ID.
        process: u64,
        /// Their numbers.
        #[serde(with = "AnnouncementFields")]
        announcement: Announcement,
    },
    /// Asks for the key counts of all databases, for a node without a replica.
    CountKeys,
    /// A request that only the hosts understand.
    Host(Bytes),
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
    pub async fn send<H: Host>(&self, host: &H) -> Vec<Reply> {
        let request = postcard::to_allocvec(self).unwrap_or_default();
        host.ask_hosts(request.into()).await
    }

    /// Sends it if the nodes act as one server.
    pub async fn send_if_standalone<H: Host>(&self, host: &H) {
        if host.is_standalone_cluster() {
            self.send(host).await;
        }
    }

    /// Carries it out on this node.
    pub async fn answer<H: Host>(self, shared: &Shared<H>, host: &H) -> Reply {
        match self {
            Self::Kill(kind) => return shared.scripts.running.kill(kind),
            Self::LoadScript(body) => {
                if let Err(reply) = shared.scripts.cache.load::<H>(&body, SentBy::Load).await {
                    return reply;
                }
            }
            Self::FlushScripts => shared.scripts.cache.flush(),
            Self::KeyspaceEvents(bits) => live::set_keyspace_events(bits, shared, host).await,
            Self::Subscribers {
                node,
                process,
                announcement,
            } => return announcements::receive(node, process, announcement, shared),
            Self::CountKeys => return stats::answer_count_keys(host).await,
            Self::Host(request) => return host.answer_peer(&request, shared),
            Self::Fence(wanted) => return fence::set_here(wanted, shared, host).await,
            Self::Fsync => return consistency::fsync_here(host).await,
        }
        Reply::OK
    }
}
