//! The versions of the cluster bus protocol, and the command semantics that each implies.
//!
//! A node also supports older versions, to allow rolling upgrades, until the cluster map requires semantics that nodes of
//! those versions lack.

use trilith_cluster::ring::meta::OLDEST_SEMANTICS;

use super::rejection::{LinkError, Rejection};

/// The latest cluster bus protocol version that this build supports.
pub const PROTOCOL: u16 = 5;

/// The oldest protocol version that this build supports.
pub(super) const OLDEST_PROTOCOL: u16 = 2;

/// The first version in which a node reports its cluster membership to a new peer.
pub(super) const MIN_GOSSIP_PROTOCOL: u16 = 4;

/// The first version in which nodes verify the history (lineage) of each other's data directories.
pub(super) const MIN_LINEAGE_PROTOCOL: u16 = 5;

/// Returns the newest version of command semantics that a node of this protocol version supports.
pub(super) fn semantics_of(protocol: u16) -> u8 {
    match protocol {
        ..=OLDEST_PROTOCOL => OLDEST_SEMANTICS,
        3 => 3,
        4 => 4,
        _ => 5,
    }
}

/// Returns the oldest protocol version whose nodes support `semantics`.
pub(super) fn min_protocol_for(semantics: u8) -> u16 {
    let supports = |&protocol: &u16| semantics_of(protocol) >= semantics;
    let older = (OLDEST_PROTOCOL..PROTOCOL).find(supports);
    older.unwrap_or(PROTOCOL)
}

/// Rejects a protocol version that this node does not support, or that is older than the cluster allows.
pub(super) fn check(protocol: u16, oldest: u16) -> Result<(), LinkError> {
    if (oldest..=PROTOCOL).contains(&protocol) {
        return Ok(());
    }
    let mut detail = format!("the peer uses version {protocol}, this node version {PROTOCOL}");
    if (OLDEST_PROTOCOL..oldest).contains(&protocol) {
        detail += "; the cluster may hold data that the older version cannot read";
    }
    Err(LinkError::Rejected(Rejection::Version, detail))
}
