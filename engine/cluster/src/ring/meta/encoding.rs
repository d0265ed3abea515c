//! The map in serde's formats.
//!
//! Postcard has no optional fields, and nodes of older versions have to read the map of a cluster that is being
//! upgraded. So a map with the oldest semantics keeps their layout, and any other begins with a version that no map
//! has:
//!
//! ```text
//! oldest semantics   version | members | table | quorum | moving | removed | users
//! later ones         0 | semantics u8 | libraries | the same
//! standalone mode    0 | 0 u8 | semantics u8 | libraries | the same
//! ```
//!
//! From semantics 5 on, `replacements` follows.

use std::fmt;

use bytes::Bytes;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::map::{Map, MemberInfo, Moving, OLDEST_SEMANTICS};
use super::replacement::Replacements;
use crate::ring::ids::NodeId;
use crate::ring::placement::Table;
use crate::ring::quorum::Quorum;
use trilith_redis::Mode;
use trilith_redis::command::SEMANTICS_0_3;
use trilith_store::sorted::{SortedMap, SortedSet};

/// Stands in the place of the version where the semantics follow.
const MARKER: u64 = 0;

/// Stands in the place of the semantics in standalone mode, which older versions cannot join.
const STANDALONE: u8 = 0;

/// The fields of the longest layout.
const FIELDS_MAX: usize = 12;

/// The map in formats that name their fields.
#[derive(Serialize, Deserialize)]
#[serde(remote = "Map")]
struct Named {
    version: u64,
    #[serde(default)]
    mode: Mode,
    members: SortedMap<NodeId, MemberInfo>,
    table: Table,
    quorum: Quorum,
    moving: Moving,
    removed: SortedSet<NodeId>,
    #[serde(default)]
    users: SortedMap<String, String>,
    #[serde(default = "oldest_semantics")]
    semantics: u8,
    #[serde(default)]
    libraries: SortedMap<String, Bytes>,
    #[serde(default)]
    replacements: Replacements,
}

fn oldest_semantics() -> u8 {
    OLDEST_SEMANTICS
}

impl Serialize for Map {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            return Named::serialize(self, serializer);
        }
        let Self {
            version,
            mode,
            members,
            table,
            quorum,
            moving,
            removed,
            users,
            semantics,
            libraries,
            replacements,
        } = self;
        let last = Trailing((*semantics >= SEMANTICS_0_3).then_some(replacements));
        let fields = (
            version, members, table, quorum, moving, removed, users, last,
        );
        if *mode == Mode::Standalone {
            (MARKER, STANDALONE, semantics, libraries, fields).serialize(serializer)
        } else if *semantics == OLDEST_SEMANTICS && libraries.is_empty() && *version != MARKER {
            fields.serialize(serializer)
        } else {
            (MARKER, semantics, libraries, fields).serialize(serializer)
        }
    }
}

/// A field that older layouts lack. Unlike `None`, its absence takes no byte.
struct Trailing<'a>(Option<&'a Replacements>);

impl Serialize for Trailing<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Some(field) => field.serialize(serializer),
            None => serializer.serialize_unit(),
        }
    }
}

impl<'de> Deserialize<'de> for Map {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            return Named::deserialize(deserializer);
        }
        deserializer.deserialize_tuple(FIELDS_MAX, Positional)
    }
}

/// Reads any of the layouts.
struct Positional;

impl<'de> Visitor<'de> for Positional {
    type Value = Map;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a cluster map")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut fields: A) -> Result<Map, A::Error> {
        let fields = &mut fields;
        let ((mode, semantics), libraries, version) = match next(fields)? {
            MARKER => {
                let head = match next(fields)? {
                    STANDALONE => (Mode::Standalone, next(fields)?),
                    semantics => (Mode::Cluster, semantics),
                };
                (head, next(fields)?, next(fields)?)
            }
            version => ((Mode::Cluster, OLDEST_SEMANTICS), SortedMap::new(), version),
        };
        Ok(Map {
            version,
            mode,
            members: next(fields)?,
            table: next(fields)?,
            quorum: next(fields)?,
            moving: next(fields)?,
            removed: next(fields)?,
            users: next(fields)?,
            semantics,
            libraries,
            replacements: match semantics >= SEMANTICS_0_3 {
                true => next(fields)?,
                false => Replacements::default(),
            },
        })
    }
}

fn next<'de, A: SeqAccess<'de>, T: Deserialize<'de>>(fields: &mut A) -> Result<T, A::Error> {
    fields
        .next_element()?
        .ok_or_else(|| Error::custom("truncated cluster map"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mode_round_trips() {
        for mode in Mode::ALL {
            let map = Map::alone(NodeId(1), "1:6379".into(), "a".into(), Quorum::ALONE);
            let sent = (map.in_mode(mode), 7_u8);
            let bytes = postcard::to_allocvec(&sent).unwrap();
            assert_eq!(postcard::from_bytes(&bytes), Ok(sent));
        }
    }

    #[test]
    fn only_later_semantics_change_the_layout() {
        let encoded = |semantics| {
            let alone = Map::alone(NodeId(1), "1:6379".into(), "a".into(), Quorum::ALONE);
            // In a packet more may follow a map.
            let sent = (Map { semantics, ..alone }, 7_u8);
            let bytes = postcard::to_allocvec(&sent).unwrap();
            assert_eq!(postcard::from_bytes(&bytes), Ok(sent));
            bytes
        };
        let oldest = encoded(OLDEST_SEMANTICS);
        assert!(oldest.starts_with(b"\x01\x01\x01\x061:6379"));
        assert_eq!(encoded(3), [&[0, 3, 0], &oldest[..]].concat());
    }
}
