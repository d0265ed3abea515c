//! What a node of a cluster shows to Redis Cluster's clients, to operators and to monitors.
//!
//! What clients are told comes from one [`View`] at a time, so that CLUSTER SLOTS, CLUSTER NODES and MOVED agree.
//! Masters alone are announced, and every slot always has one: clients reject a map with holes, and a node holds
//! requests for a range without a leader until there is one. Nothing here decides anything about the cluster: that is
//! the ring's.

mod answer;
mod backup;
mod operate;
mod reached;
mod redirect;
mod status;
#[cfg(test)]
pub mod testing;
#[cfg(test)]
mod tests;
mod topology;

use trilith::ring::NodeId;

use super::backups::{OpenBackup, PinnedRanges};

pub use answer::answer;
pub use reached::Reached;
pub use redirect::redirect;
pub use topology::{Endpoint, Topology};
pub use trilith_frontend::stats::StorageFailure;

/// What a connection has said about the cluster.
#[derive(Debug, Default)]
pub struct ClusterSession {
    /// How it has reached this node.
    pub reached: Reached,
    /// It has asked for the map, so it is redirected where others are forwarded.
    pub knows_map: bool,
    /// READONLY: it reads from replicas here that do not lead.
    pub reads_copies: bool,
    /// The range that it reads for a backup.
    backup: Option<OpenBackup>,
    /// The ranges that it has pinned for one.
    pinned: Option<PinnedRanges>,
}

impl ClusterSession {
    /// Of a client that has said nothing yet.
    pub fn new(reached: Reached) -> Self {
        Self {
            reached,
            ..Self::default()
        }
    }

    /// Ends a backup that was begun and that no client goes on with; never ready while there is none.
    pub async fn lapse(&mut self) {
        match (&self.pinned, &self.backup) {
            (Some(pinned), _) => pinned.lapsed().await,
            (None, Some(open)) => open.lapsed().await,
            (None, None) => std::future::pending().await,
        }
        (self.backup, self.pinned) = (None, None);
    }
}

/// A node's id as CLUSTER has it: 40 hexadecimal digits.
pub(super) fn long_id(node: NodeId) -> String {
    format!("{node:040x}")
}

/// A node's id as RING has it: 16 hexadecimal digits.
fn short_id(node: NodeId) -> String {
    format!("{node:016x}")
}

/// The id in either form.
fn parse_id(word: &[u8]) -> Option<NodeId> {
    let text = std::str::from_utf8(word).ok()?;
    if !matches!(text.len(), 16 | 40) || !text.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return None;
    }
    let number = u128::from_str_radix(text.trim_start_matches('0'), 16).ok()?;
    u64::try_from(number).ok().map(NodeId)
}
