//! Requests that a node sends to all others. [`peers`](crate::peers) carries them out.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use trilith_redis::command::Reply;
use trilith_session::pubsub::Announcement;

use crate::Platform;
use crate::script_state::Kind;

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
    sequence: u64,
    starts_snapshot: bool,
    counts: [Vec<(Bytes, usize)>; 3],
}

impl Broadcast {
    /// Returns the replies of the nodes that are reachable.
    pub async fn send<H: Platform>(&self, host: &H) -> Vec<Reply> {
        let request = postcard::to_allocvec(self).unwrap_or_default();
        host.query_hosts(request.into()).await
    }

    /// Sends it if the nodes act as one server.
    pub async fn send_if_standalone<H: Platform>(&self, host: &H) {
        if host.is_standalone_cluster() {
            self.send(host).await;
        }
    }
}
