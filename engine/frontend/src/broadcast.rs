//! Requests that a node sends to all other nodes. [`peers`](crate::peers) handles them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use trilith_redis::command::Reply;
use trilith_session::pubsub::Announcement;

use crate::Platform;
use crate::script_state::ScriptKind;

/// A request that every other node executes.
#[derive(Debug, Serialize, Deserialize)]
pub enum Broadcast {
    /// SCRIPT KILL or FUNCTION KILL. A script runs on the leader of its keys, which may not be its client's node.
    Kill(ScriptKind),
    /// SCRIPT LOAD. This variant and the following ones through `Host` are sent only in standalone mode.
    LoadScript(Bytes),
    /// SCRIPT FLUSH.
    FlushScripts,
    /// CONFIG SET notify-keyspace-events.
    KeyspaceEvents(i64),
    /// The sender's subscriber counts.
    Subscribers {
        /// The sender's node ID.
        node: u64,
        /// The sender's run ID.
        run_id: u64,
        /// The number of subscribers, by channel or pattern.
        #[serde(with = "AnnouncementFields")]
        announcement: Announcement,
    },
    /// Requests the key counts of all databases, for a node without a replica.
    CountKeys,
    /// An opaque request that the receiving `Host` interprets.
    Host(Bytes),
    /// RING FENCE, in either mode. `None` only queries the state.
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
    /// Sends the request to all other nodes, and returns the responses of the reachable ones.
    pub async fn send<H: Platform>(&self, host: &H) -> Vec<Reply> {
        let request = postcard::to_allocvec(self).unwrap_or_default();
        host.query_hosts(request.into()).await
    }

    /// Sends the request only in a standalone cluster, whose nodes act as one server.
    pub async fn send_if_standalone<H: Platform>(&self, host: &H) {
        if host.is_standalone_cluster() {
            self.send(host).await;
        }
    }
}
