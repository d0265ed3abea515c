//! Serialisation of the cluster map.
//!
//! Postcard has no optional fields, and older nodes must be able to read the map during an upgrade. A map with the oldest
//! semantics version therefore keeps the old layout, and every other layout begins with 0, which is not a valid map
//! version:
//!
//! ```text
//! oldest semantics   version | members | table | quorum | rebalancing | removed | users
//! later ones         0 | semantics u8 | libraries | the same
//! standalone mode    0 | 0 u8 | semantics u8 | libraries | the same
//! ```
//!
//! From semantics version 5 on, `replacements` and `reads` follow.

use std::fmt;

use bytes::Bytes;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::map::{ClusterMap, MemberInfo, MoveSettings, OLDEST_SEMANTICS, ReadMode};
use super::replacement::Replacements;
use crate::ring::ids::NodeId;
use crate::ring::placement::Table;
use crate::ring::quorum::Quorum;
use trilith_redis::Mode;
use trilith_redis::command::SEMANTICS_0_3;
use trilith_store::sorted::{SortedMap, SortedSet};

/// Written in place of the map version to mark a layout that includes the semantics version.
const EXTENDED_MARKER: u64 = 0;

/// Written in place of the semantics version to mark standalone mode. Older nodes cannot join such a cluster.
const STANDALONE_MARKER: u8 = 0;

/// The number of fields in the longest layout.
const MAX_FIELDS: usize = 12;

/// The layout of the cluster map in human-readable formats, which name their fields.
#[derive(Serialize, Deserialize)]
#[serde(remote = "ClusterMap")]
struct HumanReadableMap {
    version: u64,
    #[serde(default)]
    mode: Mode,
    members: SortedMap<NodeId, MemberInfo>,
    table: Table,
    quorum: Quorum,
    #[serde(rename = "moving")]
    rebalancing: MoveSettings,
    removed: SortedSet<NodeId>,
    #[serde(default)]
    users: SortedMap<String, String>,
    #[serde(default = "oldest_semantics")]
    semantics: u8,
    #[serde(default)]
    libraries: SortedMap<String, Bytes>,
    #[serde(default)]
    replacements: Replacements,
    #[serde(default)]
    reads: ReadMode,
}

fn oldest_semantics() -> u8 {
    OLDEST_SEMANTICS
}

impl Serialize for ClusterMap {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            return HumanReadableMap::serialize(self, serializer);
        }
        let Self {
            version,
            mode,
            members,
            table,
            quorum,
            rebalancing,
            removed,
            users,
            semantics,
            libraries,
            replacements,
            reads,
        } = self;
        let trailing =
            TrailingFields((*semantics >= SEMANTICS_0_3).then_some((replacements, reads)));
        let fields = (
            version,
            members,
            table,
            quorum,
            rebalancing,
            removed,
            users,
            trailing,
        );
        if *mode == Mode::Standalone {
            let markers = (EXTENDED_MARKER, STANDALONE_MARKER);
            (markers, semantics, libraries, fields).serialize(serializer)
        } else if *semantics == OLDEST_SEMANTICS
            && libraries.is_empty()
            && *version != EXTENDED_MARKER
        {
            fields.serialize(serializer)
        } else {
            (EXTENDED_MARKER, semantics, libraries, fields).serialize(serializer)
        }
    }
}

/// The fields that older layouts lack. Unlike `None`, absent fields are encoded as zero bytes.
struct TrailingFields<'a>(Option<(&'a Replacements, &'a ReadMode)>);

impl Serialize for TrailingFields<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Some(fields) => fields.serialize(serializer),
            None => serializer.serialize_unit(),
        }
    }
}

impl<'de> Deserialize<'de> for ClusterMap {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return HumanReadableMap::deserialize(deserializer);
        }
        deserializer.deserialize_tuple(MAX_FIELDS, BinaryMapVisitor)
    }
}

/// Deserialises any of the binary layouts.
struct BinaryMapVisitor;

impl<'de> Visitor<'de> for BinaryMapVisitor {
    type Value = ClusterMap;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a cluster map")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut fields: A) -> Result<ClusterMap, A::Error> {
        let fields = &mut fields;
        let ((mode, semantics), libraries, version) = match next_field(fields)? {
            EXTENDED_MARKER => {
                let head = match next_field(fields)? {
                    STANDALONE_MARKER => (Mode::Standalone, next_field(fields)?),
                    semantics => (Mode::Cluster, semantics),
                };
                (head, next_field(fields)?, next_field(fields)?)
            }
            version => ((Mode::Cluster, OLDEST_SEMANTICS), SortedMap::new(), version),
        };
        let mut map = ClusterMap {
            version,
            mode,
            members: next_field(fields)?,
            table: next_field(fields)?,
            quorum: next_field(fields)?,
            rebalancing: next_field(fields)?,
            removed: next_field(fields)?,
            users: next_field(fields)?,
            semantics,
            libraries,
            replacements: Replacements::default(),
            reads: ReadMode::default(),
        };
        if semantics >= SEMANTICS_0_3 {
            (map.replacements, map.reads) = next_field(fields)?;
        }
        Ok(map)
    }
}

fn next_field<'de, A: SeqAccess<'de>, T: Deserialize<'de>>(fields: &mut A) -> Result<T, A::Error> {
    fields
        .next_element()?
        .ok_or_else(|| Error::custom("truncated cluster map"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map() -> ClusterMap {
        ClusterMap::single_node(NodeId(1), "1:6379".into(), "a".into(), Quorum::SINGLE)
    }

    /// Checks that `map` survives a round trip, and returns its encoding.
    fn round_trip(map: ClusterMap) -> Vec<u8> {
        // In a packet, more data may follow the map.
        let original = (map, 7_u8);
        let bytes = postcard::to_allocvec(&original).unwrap();
        assert_eq!(postcard::from_bytes(&bytes), Ok(original));
        bytes
    }

    #[test]
    fn the_mode_round_trips() {
        for mode in Mode::ALL {
            round_trip(map().with_mode(mode));
        }
    }

    #[test]
    fn the_read_mode_round_trips() {
        for mode in Mode::ALL {
            let reads = ReadMode::Lease;
            round_trip(ClusterMap { reads, ..map() }.with_mode(mode));
        }
    }

    #[test]
    fn oldest_semantics_version_keeps_the_legacy_layout() {
        let encoded = |semantics| round_trip(ClusterMap { semantics, ..map() });
        let oldest = encoded(OLDEST_SEMANTICS);
        assert!(oldest.starts_with(b"\x01\x01\x01\x061:6379"));
        assert_eq!(encoded(3), [&[0, 3, 0], &oldest[..]].concat());
    }
}
