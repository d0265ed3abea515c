//! The cluster as a node presents it to Redis Cluster clients, operators and monitoring.
//!
//! Each reply is computed from a single [`View`], so that CLUSTER SLOTS, CLUSTER NODES and MOVED agree. Only leaders are
//! advertised, and every slot always has one: clients reject a slot map with gaps, and a node queues requests for a
//! leaderless range until it has a leader. This module makes no decisions about the cluster; the ring does.

mod backup;
mod commands;
mod host_rewriter;
mod redirect;
mod ring_command;
mod status;
#[cfg(test)]
pub mod testing;
#[cfg(test)]
mod tests;
mod topology;

use trilith_cluster::ring::NodeId;

use super::member::backups::{OpenBackup, PinnedRanges};

pub use commands::handle;
pub use host_rewriter::HostRewriter;
pub use redirect::redirect;
pub use topology::{Endpoint, Topology};
pub use trilith_frontend::stats::StorageFailure;

/// The cluster-related state of a connection.
#[derive(Debug, Default)]
pub struct ClusterSession {
    /// Chooses the hosts that are advertised to this client.
    pub rewriter: HostRewriter,
    /// Whether the client has requested the slot map. Its commands are then redirected instead of forwarded.
    pub is_cluster_aware: bool,
    /// Whether the client has sent READONLY, which lets followers on this node serve its reads.
    pub is_readonly: bool,
    /// The backup that the client is reading.
    backup: Option<OpenBackup>,
    /// The ranges that the client has pinned for a backup.
    pinned: Option<PinnedRanges>,
}

impl ClusterSession {
    pub fn new(rewriter: HostRewriter) -> Self {
        Self {
            rewriter,
            ..Self::default()
        }
    }

    /// Waits until the connection's backup expires, and then releases it. Never completes if there is no backup.
    pub async fn expire_backup(&mut self) {
        match (&self.pinned, &self.backup) {
            (Some(pinned), _) => pinned.expired().await,
            (None, Some(open)) => open.expired().await,
            (None, None) => std::future::pending().await,
        }
        (self.backup, self.pinned) = (None, None);
    }
}

/// Formats a node ID for CLUSTER, as 40 hexadecimal digits.
pub(super) fn long_id(node: NodeId) -> String {
    format!("{node:040x}")
}

/// Formats a node ID for RING, as 16 hexadecimal digits.
fn short_id(node: NodeId) -> String {
    format!("{node:016x}")
}

/// Parses a node ID of 16 or 40 hexadecimal digits.
fn parse_id(arg: &[u8]) -> Option<NodeId> {
    let text = std::str::from_utf8(arg).ok()?;
    if !matches!(text.len(), 16 | 40) || !text.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return None;
    }
    let number = u128::from_str_radix(text.trim_start_matches('0'), 16).ok()?;
    u64::try_from(number).ok().map(NodeId)
}
