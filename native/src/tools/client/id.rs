//! Node IDs and range names, as operators type and read them.

use std::fmt;
use std::str::FromStr;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use trilith_cluster::ring::META;
use trilith_store::sorted::sort_cold;

/// The number of hexadecimal digits in a node ID.
const ID_DIGITS: usize = 16;

/// The length of a node ID in Redis Cluster's format, which pads the same number with leading zeros.
const CLUSTER_ID_DIGITS: usize = 40;

/// The maximum number of ranges that a message lists individually.
const MAX_LISTED_RANGES: usize = 8;

/// A node ID, displayed in hexadecimal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Id(pub u64);

impl Id {
    /// Returns the first `digits` hexadecimal digits.
    pub fn prefix(self, digits: usize) -> String {
        let mut text = self.to_string();
        text.truncate(digits);
        text
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl Serialize for Id {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Id {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match NumberOrText::deserialize(deserializer)? {
            NumberOrText::Number(number) => Ok(Self(number)),
            NumberOrText::Text(text) => u64::from_str_radix(strip_padding(&text), 16)
                .map(Self)
                .map_err(|_| D::Error::custom(format!("invalid node ID {text:?}"))),
        }
    }
}

/// The JSON representations of a node ID or a range name.
#[derive(Deserialize)]
#[serde(untagged)]
enum NumberOrText {
    Number(u64),
    Text(String),
}

/// Strips the leading zeros from an ID in Redis Cluster's format.
pub fn strip_padding(text: &str) -> &str {
    match text.split_at_checked(CLUSTER_ID_DIGITS - ID_DIGITS) {
        Some((padding, digits))
            if digits.len() == ID_DIGITS && padding.bytes().all(|digit| digit == b'0') =>
        {
            digits
        }
        _ => text,
    }
}

/// A range's number on the ring, or `meta`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RangeName(pub u32);

impl RangeName {
    /// The range that holds members, zones, placement and settings.
    pub const META: Self = Self(META);
}

impl fmt::Display for RangeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::META => f.write_str("meta"),
            Self(number) => number.fmt(f),
        }
    }
}

impl FromStr for RangeName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse() {
            _ if text == "meta" => Ok(Self::META),
            Ok(number) => Ok(Self(number)),
            Err(_) => Err("expected a range number or `meta`".to_owned()),
        }
    }
}

impl Serialize for RangeName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match *self {
            Self::META => serializer.serialize_str("meta"),
            Self(number) => serializer.serialize_u32(number),
        }
    }
}

impl<'de> Deserialize<'de> for RangeName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match NumberOrText::deserialize(deserializer)? {
            NumberOrText::Number(number) => {
                u32::try_from(number).map(Self).map_err(D::Error::custom)
            }
            NumberOrText::Text(text) => text.parse().map_err(D::Error::custom),
        }
    }
}

/// Returns the length of the shortest ID prefix that distinguishes all members, but at least 6.
pub fn digits_needed(ids: impl IntoIterator<Item = Id>) -> usize {
    let mut ids: Vec<String> = ids.into_iter().map(|id| id.to_string()).collect();
    sort_cold(&mut ids, Ord::cmp);
    ids.dedup();
    let common_prefix_len = |pair: &[String]| {
        let digit_pairs = pair[0].bytes().zip(pair[1].bytes());
        digit_pairs.take_while(|(a, b)| a == b).count()
    };
    let longest = ids.windows(2).map(common_prefix_len).max().unwrap_or(0);
    (longest + 1).clamp(6, ID_DIGITS)
}

/// Formats ranges for a message: `range 3`, `ranges 3, 17` or `102 ranges: 3, 5, ... and 94 more`.
pub fn format_ranges(names: &[RangeName]) -> String {
    let listed = names.iter().take(MAX_LISTED_RANGES);
    let listed = Vec::from_iter(listed.map(ToString::to_string)).join(", ");
    match names.len() {
        0 | 1 => format!("range {listed}"),
        2..=MAX_LISTED_RANGES => format!("ranges {listed}"),
        count => {
            let more = count - MAX_LISTED_RANGES;
            format!("{count} ranges: {listed} and {more} more")
        }
    }
}

/// Like [`format_ranges`], but takes range numbers.
pub fn format_range_ids(ranges: &[u32]) -> String {
    let names: Vec<RangeName> = ranges.iter().copied().map(RangeName).collect();
    format_ranges(&names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_shortened_to_a_unique_prefix() {
        let needed = |ids: &[u64]| digits_needed(ids.iter().copied().map(Id));
        assert_eq!(needed(&[]), 6);
        assert_eq!(needed(&[0x4f2a_9c01_d3e5_8b76, 0x4f2b << 48]), 6);
        assert_eq!(needed(&[0x1234_5678_0000_0000, 0x1234_5679_0000_0000]), 8);
        assert_eq!(needed(&[1, 2]), 16);
    }

    #[test]
    fn the_meta_range_is_parsed_and_displayed_by_name() {
        assert_eq!("meta".parse(), Ok(RangeName::META));
        assert_eq!(RangeName::META.to_string(), "meta");
        let read = |json| serde_json::from_str::<RangeName>(json).unwrap();
        assert_eq!(read("4294967295"), RangeName::META);
        assert_eq!(read("\"meta\""), RangeName::META);
        assert_eq!("17".parse(), Ok(RangeName(17)));
        assert!("-1".parse::<RangeName>().is_err());
    }
}
