//! Gossip of members' addresses, carried by heartbeats. It lets nodes find each other through a third node without an
//! update of the cluster map, which would need a majority.
//!
//! Each node is the authority for its own address. Records have a version, and the highest wins. A node that receives a
//! wrong address for itself refutes it with a higher version. Older nodes ignore gossip.
//!
//! ```text
//! heartbeat payload   1 u8 | flags u8: 1, the sender belongs to a cluster; 2, in standalone mode | records
//! record              node id u64 | version u64 | length u8 | client address
//! ```
//!
//! A record for the unused node ID 0 carries the sender's clock, in Unix milliseconds, as its version. Older nodes ignore
//! it as an unknown node.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Buf;
use trilith_cluster::ring::{Mode, NodeId};

use super::address::bus_address;
use super::shared::Shared;
use crate::server::process::unix_time_ms;

const FORMAT_VERSION: u8 = 1;

/// The sender belongs to a cluster.
const FLAG_MEMBER: u8 = 1;
/// The sender's cluster is in standalone mode.
const FLAG_STANDALONE: u8 = 2;

/// The node ID of the record that carries the sender's clock instead of an address.
const CLOCK_NODE_ID: u64 = 0;

/// A node's versioned announcement of its own client address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AddressRecord {
    pub(super) node: NodeId,
    pub(super) version: u64,
    pub(super) address: String,
}

/// The payload of a heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Gossip {
    /// The mode of the cluster that the sender belongs to, if it belongs to one.
    pub(super) cluster_mode: Option<Mode>,
    /// The sender's clock, in Unix milliseconds.
    pub(super) clock_ms: Option<u64>,
    pub(super) records: Vec<AddressRecord>,
}

impl Gossip {
    pub(super) fn encode(&self) -> Vec<u8> {
        let flags = match self.cluster_mode {
            None => 0,
            Some(Mode::Cluster) => FLAG_MEMBER,
            Some(Mode::Standalone) => FLAG_MEMBER | FLAG_STANDALONE,
        };
        let mut out = vec![FORMAT_VERSION, flags];
        if let Some(clock_ms) = self.clock_ms {
            out.extend_from_slice(&CLOCK_NODE_ID.to_le_bytes());
            out.extend_from_slice(&clock_ms.to_le_bytes());
            out.push(0);
        }
        for record in &self.records {
            let Ok(length) = u8::try_from(record.address.len()) else {
                continue;
            };
            out.extend_from_slice(&record.node.0.to_le_bytes());
            out.extend_from_slice(&record.version.to_le_bytes());
            out.push(length);
            out.extend_from_slice(record.address.as_bytes());
        }
        out
    }

    /// Returns `None` if the payload is empty, malformed or in a newer format.
    pub(super) fn decode(mut payload: &[u8]) -> Option<Self> {
        if payload.try_get_u8().ok()? != FORMAT_VERSION {
            return None;
        }
        let flags = payload.try_get_u8().ok()?;
        let (mut clock_ms, mut records) = (None, Vec::new());
        while !payload.is_empty() {
            let node = NodeId(payload.try_get_u64_le().ok()?);
            let version = payload.try_get_u64_le().ok()?;
            let length = usize::from(payload.try_get_u8().ok()?);
            let (address, rest) = payload.split_at_checked(length)?;
            payload = rest;
            if node.0 == CLOCK_NODE_ID {
                clock_ms = Some(version);
                continue;
            }
            records.push(AddressRecord {
                node,
                version,
                address: std::str::from_utf8(address).ok()?.to_owned(),
            });
        }
        Some(Self {
            cluster_mode: (flags & FLAG_MEMBER != 0).then_some(match flags & FLAG_STANDALONE {
                0 => Mode::Cluster,
                _ => Mode::Standalone,
            }),
            clock_ms,
            records,
        })
    }
}

impl Shared {
    /// Encodes the gossip for the next heartbeat.
    pub(super) fn encode_gossip(&self) -> Vec<u8> {
        let own = self.own_address.address().map(|address| AddressRecord {
            node: self.identity.node,
            version: self.own_address.version(),
            address,
        });
        let peers = self.peers();
        let members = peers.iter().filter(|peer| peer.is_member());
        let others = members.filter_map(|peer| peer.address_record());
        let gossip = Gossip {
            cluster_mode: self.cluster_mode.get().copied(),
            clock_ms: Some(unix_time_ms()),
            records: own.into_iter().chain(others).collect(),
        };
        gossip.encode()
    }

    /// Records the members' addresses and the sender's clock. Any change is passed on to other peers immediately.
    pub(super) fn receive_gossip(&self, from: NodeId, payload: &[u8]) -> Option<Gossip> {
        let gossip = Gossip::decode(payload)?;
        if let (Some(clock_ms), Some(peer)) = (gossip.clock_ms, self.peer(from)) {
            peer.record_clock_offset(clock_ms.wrapping_sub(unix_time_ms()) as i64);
        }
        for record in &gossip.records {
            let has_changed = if record.node == self.identity.node {
                self.own_address.refute(record.version, &record.address)
            } else {
                // Only members' addresses are stored.
                let peer = self.peer(record.node).filter(|peer| peer.is_member());
                bus_address(&record.address).is_ok()
                    && peer.is_some_and(|peer| peer.update_record(record))
            };
            if has_changed {
                self.gossip_version.fetch_add(1, Relaxed);
            }
        }
        Some(gossip)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gossip_round_trips_and_truncated_records_are_rejected() {
        let record = |node, address: &str| AddressRecord {
            node: NodeId(node),
            version: 7 + node,
            address: address.into(),
        };
        let gossip = Gossip {
            cluster_mode: Some(Mode::Standalone),
            clock_ms: Some(1_700_000_000_000),
            records: vec![record(1, "a.b:7000"), record(2, "[::1]:1")],
        };
        let bytes = gossip.encode();
        assert_eq!(Gossip::decode(&bytes), Some(gossip));
        let boundaries = [2, 2 + 17, 2 + 17 + 17 + 8, bytes.len()];
        for len in 0..bytes.len() {
            let is_valid = Gossip::decode(&bytes[..len]).is_some();
            assert_eq!(is_valid, boundaries.contains(&len), "{len}");
        }
        // A heartbeat from a version without gossip, and one in a newer format.
        assert_eq!(Gossip::decode(b""), None);
        assert_eq!(Gossip::decode(&[2, 0]), None);
    }
}
