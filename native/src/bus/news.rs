//! Where members are, as nodes tell each other with their signs of life: so those that have met through a third one
//! find each other without a map, which only a majority could change.
//!
//! Each node speaks for itself. What it says has a stamp, and the highest counts. A node that hears something else of
//! itself says it again with a higher one. Nodes that do not know of this pass over it.
//!
//! ```text
//! payload of a sign of life   1 u8 | flags u8: 1, the sender belongs to a cluster; 2, in standalone mode | nodes
//! a node                      id u64 | stamp u64 | length u8 | clients' address
//! ```
//!
//! Node 0, which there is none of, stands for the sender's clock: the stamp is milliseconds since 1970. Those that do
//! not know of this look for the node in vain.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Buf;
use trilith::ring::{Mode, NodeId};

use super::address::bus_address;
use super::shared::Shared;

const VERSION: u8 = 1;

/// The sender belongs to a cluster.
const MEMBER: u8 = 1;
/// That cluster is in standalone mode.
const STANDALONE: u8 = 2;

/// The id that says the time, and has no address.
const CLOCK: u64 = 0;

/// What one node says of where it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) node: NodeId,
    pub(super) stamp: u64,
    pub(super) address: String,
}

/// What a sign of life carries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct News {
    /// The mode of the cluster that the sender belongs to, if it belongs to one.
    pub(super) member_of: Option<Mode>,
    /// The sender's clock, in milliseconds since 1970.
    pub(super) clock_ms: Option<u64>,
    pub(super) places: Vec<Place>,
}

impl News {
    pub(super) fn encode(&self) -> Vec<u8> {
        let flags = match self.member_of {
            None => 0,
            Some(Mode::Cluster) => MEMBER,
            Some(Mode::Standalone) => MEMBER | STANDALONE,
        };
        let mut out = vec![VERSION, flags];
        if let Some(clock_ms) = self.clock_ms {
            out.extend_from_slice(&CLOCK.to_le_bytes());
            out.extend_from_slice(&clock_ms.to_le_bytes());
            out.push(0);
        }
        for place in &self.places {
            let Ok(length) = u8::try_from(place.address.len()) else {
                continue;
            };
            out.extend_from_slice(&place.node.0.to_le_bytes());
            out.extend_from_slice(&place.stamp.to_le_bytes());
            out.push(length);
            out.extend_from_slice(place.address.as_bytes());
        }
        out
    }

    /// `None` for a sign of life without any, or with some of a newer version.
    pub(super) fn decode(mut payload: &[u8]) -> Option<Self> {
        if payload.try_get_u8().ok()? != VERSION {
            return None;
        }
        let flags = payload.try_get_u8().ok()?;
        let (mut clock_ms, mut places) = (None, Vec::new());
        while !payload.is_empty() {
            let node = NodeId(payload.try_get_u64_le().ok()?);
            let stamp = payload.try_get_u64_le().ok()?;
            let length = usize::from(payload.try_get_u8().ok()?);
            let (address, rest) = payload.split_at_checked(length)?;
            payload = rest;
            if node.0 == CLOCK {
                clock_ms = Some(stamp);
                continue;
            }
            places.push(Place {
                node,
                stamp,
                address: std::str::from_utf8(address).ok()?.to_owned(),
            });
        }
        Some(Self {
            member_of: (flags & MEMBER != 0).then_some(match flags & STANDALONE {
                0 => Mode::Cluster,
                _ => Mode::Standalone,
            }),
            clock_ms,
            places,
        })
    }
}

impl Shared {
    /// What is to be told with a sign of life.
    pub(super) fn news(&self) -> Vec<u8> {
        let own = self.own.address().map(|address| Place {
            node: self.identity.node,
            stamp: self.own.stamp(),
            address,
        });
        let peers = self.peers();
        let members = peers.iter().filter(|peer| peer.is_member());
        let news = News {
            member_of: self.member_of.get().copied(),
            clock_ms: Some(now_ms()),
            places: own
                .into_iter()
                .chain(members.filter_map(|peer| peer.place()))
                .collect(),
        };
        news.encode()
    }

    /// Records where members are, and the clock of the node that says so. What is new is passed on at once.
    pub(super) fn hear_news(&self, from: NodeId, payload: &[u8]) -> Option<News> {
        let news = News::decode(payload)?;
        if let (Some(clock_ms), Some(peer)) = (news.clock_ms, self.peer(from)) {
            peer.note_clock(clock_ms.wrapping_sub(now_ms()) as i64);
        }
        for place in &news.places {
            let is_news = if place.node == self.identity.node {
                self.own.outdo(place.stamp, &place.address)
            } else {
                // Of others than members nothing is kept.
                let peer = self.peer(place.node).filter(|peer| peer.is_member());
                bus_address(&place.address).is_ok()
                    && peer.is_some_and(|peer| peer.set_place(place))
            };
            if is_news {
                self.news_version.fetch_add(1, Relaxed);
            }
        }
        Some(news)
    }
}

/// This node's clock.
fn now_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.map_or(0, |now| now.as_millis() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn news_come_out_as_they_went_in_and_what_is_cut_does_not() {
        let place = |node, address: &str| Place {
            node: NodeId(node),
            stamp: 7 + node,
            address: address.into(),
        };
        let news = News {
            member_of: Some(Mode::Standalone),
            clock_ms: Some(1_700_000_000_000),
            places: vec![place(1, "a.b:7000"), place(2, "[::1]:1")],
        };
        let bytes = news.encode();
        assert_eq!(News::decode(&bytes), Some(news));
        let whole = [2, 2 + 17, 2 + 17 + 17 + 8, bytes.len()];
        for len in 0..bytes.len() {
            let is_whole = whole.contains(&len);
            assert_eq!(News::decode(&bytes[..len]).is_some(), is_whole, "{len}");
        }
        // A sign of life of a node that does not know of news, and one of a later version.
        assert_eq!(News::decode(b""), None);
        assert_eq!(News::decode(&[2, 0]), None);
    }
}
