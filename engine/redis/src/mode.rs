//! The modes of a cluster, which decide how its keys are divided among ranges.
//!
//! Code that maps a key to a range, or checks whether keys can be used together, must use [`Mode`]. The functions in
//! [`slot`](crate::slot) describe Redis Cluster's slots regardless of the mode.

use std::fmt;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::slot::{RANGE_COUNT, range_of_slot, slot_of};

/// The partitioning scheme of a cluster. It is chosen at bootstrap, and never changes.
///
/// ```
/// use trilith_redis::Mode;
/// assert_eq!(Mode::Cluster.range_of(b"foo"), 190);
/// assert_eq!(Mode::Standalone.range_of(b"foo"), 0);
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// 256 ranges with independent logs. Clients see a Redis Cluster.
    #[default]
    Cluster,
    /// One range, whose log orders all writes. Clients see a standalone Redis server at every node.
    Standalone,
}

impl Mode {
    /// Both modes.
    pub const ALL: [Self; 2] = [Self::Cluster, Self::Standalone];

    /// Derives the mode from the flag that a store [persists](trilith_store::ranges::RangeDb::has_single_range).
    #[inline]
    pub fn of_store(has_single_range: bool) -> Self {
        match has_single_range {
            true => Self::Standalone,
            false => Self::Cluster,
        }
    }

    /// The mode's name in options, files and replies.
    pub fn name(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Standalone => "standalone",
        }
    }

    /// Looks up a mode by [name](Self::name), ignoring case.
    pub fn from_name(name: &[u8]) -> Option<Self> {
        (Self::ALL.into_iter()).find(|mode| name.eq_ignore_ascii_case(mode.name().as_bytes()))
    }

    /// The number of data ranges.
    #[inline]
    pub fn range_count(self) -> u16 {
        match self {
            Self::Cluster => RANGE_COUNT,
            Self::Standalone => 1,
        }
    }

    /// The IDs of the data ranges.
    pub fn ranges(self) -> Range<u32> {
        0..self.range_count().into()
    }

    /// The effective slot of a key. Keys in the same slot can be used together in one command.
    #[inline]
    pub fn slot_of(self, key: &[u8]) -> u16 {
        match self {
            Self::Cluster => slot_of(key),
            Self::Standalone => 0,
        }
    }

    /// The range of a key.
    #[inline]
    pub fn range_of(self, key: &[u8]) -> u32 {
        range_of_slot(self.slot_of(key)).into()
    }
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
