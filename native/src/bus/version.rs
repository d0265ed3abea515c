//! The versions of the protocol, and the semantics of commands that come with each.
//!
//! A node speaks the older versions too, so that a cluster can be upgraded node by node, until the cluster's map has
//! semantics that nodes of that version do not know.

use trilith::ring::meta::OLDEST_SEMANTICS;

use super::refusal::{Broken, Refusal};

/// The latest cluster bus protocol version that this build supports.
pub const PROTOCOL: u16 = 5;

/// The oldest one.
pub(super) const OLDEST_PROTOCOL: u16 = 2;

/// The first version whose nodes tell a new peer whether they belong to a cluster.
pub(super) const NEWS_SINCE: u16 = 4;

/// The first version whose nodes judge each other's data directories.
pub(super) const LINEAGE_SINCE: u16 = 5;

/// The semantics that a node of this version knows.
pub(super) fn semantics_of(protocol: u16) -> u8 {
    match protocol {
        ..=OLDEST_PROTOCOL => OLDEST_SEMANTICS,
        3 => 3,
        4 => 4,
        _ => 5,
    }
}

/// The oldest version whose nodes know these semantics.
pub(super) fn oldest_with(semantics: u8) -> u16 {
    let mut older = OLDEST_PROTOCOL..PROTOCOL;
    older
        .find(|&protocol| semantics_of(protocol) >= semantics)
        .unwrap_or(PROTOCOL)
}

/// Refuses a version that this node does not speak, or that is older than the cluster admits.
pub(super) fn check(protocol: u16, oldest: u16) -> Result<(), Broken> {
    if (oldest..=PROTOCOL).contains(&protocol) {
        return Ok(());
    }
    let mut detail = format!("the peer uses version {protocol}, this node version {PROTOCOL}");
    if (OLDEST_PROTOCOL..oldest).contains(&protocol) {
        detail += "; the cluster may hold data that the older version cannot read";
    }
    Err(Broken::Refused(Refusal::Version, detail))
}
