//! Node IDs and range names, as operators type and read them.

use std::fmt;
use std::str::FromStr;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use trilith_cluster::ring::META;
use trilith_store::sorted::sort_cold;

use super::node_status::Member;
use crate::tools::error::CliError;

/// The number of hexadecimal digits in a node ID.
const ID_DIGITS: usize = 16;

/// The length of a node ID in Redis Cluster's format, which pads the same number with leading zeros.
const CLUSTER_ID_DIGITS: usize = 40;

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
fn strip_padding(text: &str) -> &str {
    let zeros = CLUSTER_ID_DIGITS - ID_DIGITS;
    match text.split_at_checked(zeros) {
        Some((zeros, digits))
            if text.len() == CLUSTER_ID_DIGITS && zeros.bytes().all(|digit| digit == b'0') =>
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

/// Resolves `selector` to a member. The selector is an address, an ID or an unambiguous ID prefix.
pub fn resolve(selector: &str, members: &[Member], node_address: &str) -> Result<Id, CliError> {
    let at_address: Vec<&Member> = members
        .iter()
        .filter(|member| member.address == selector)
        .collect();
    match at_address[..] {
        [] => {}
        [member] => return Ok(member.id),
        _ => return Err(ambiguous_address(selector, &at_address)),
    }
    let remedy = format!("list the members: trilith cluster nodes --at {node_address}");
    let lower = selector.to_ascii_lowercase();
    let prefix = strip_padding(&lower);
    if prefix.is_empty() || !prefix.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return Err(CliError::usage(
            format!("{selector:?} is not a member's address, ID or ID prefix"),
            remedy,
        ));
    }
    let matching: Vec<Id> = members
        .iter()
        .map(|member| member.id)
        .filter(|id| id.to_string().starts_with(prefix))
        .collect();
    match matching[..] {
        [id] => Ok(id),
        [] => Err(CliError::usage(
            format!("no member has an ID that starts with {prefix}"),
            remedy,
        )),
        _ => {
            let ids: Vec<String> = matching.iter().map(ToString::to_string).collect();
            Err(CliError::usage(
                format!(
                    "ID prefix {prefix} is ambiguous: it matches {} members",
                    ids.len()
                ),
                format!("use a longer prefix of one of {}", ids.join(", ")),
            ))
        }
    }
}

/// Returns the error for an address that several members share, as a node and its replacement may.
fn ambiguous_address(address: &str, members: &[&Member]) -> CliError {
    let name = |member: &&Member| match member.silent {
        true => format!("{} (unreachable)", member.id),
        false => member.id.to_string(),
    };
    let names: Vec<String> = members.iter().map(name).collect();
    CliError::usage(
        format!(
            "address {address} is ambiguous: it matches {} members",
            names.len()
        ),
        format!("use one of their IDs: {}", names.join(", ")),
    )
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::cluster::testing::member;

    fn members() -> Vec<Member> {
        vec![
            member(0x4f2a_9c01_d3e5_8b76, "10.0.0.1:6379"),
            member(0x4f2b_0000_0000_0001, "10.0.0.2:6379"),
            member(0x00c0_ffee_0000_0002, "10.0.0.3:6379"),
        ]
    }

    fn resolve_id(selector: &str) -> Result<String, String> {
        resolve(selector, &members(), "h:1")
            .map(|id| id.to_string())
            .map_err(|error| {
                assert_eq!(error.exit_code(), 2);
                error.failure.message
            })
    }

    #[test]
    fn an_id_prefix_resolves_only_if_unambiguous() {
        assert_eq!(resolve_id("4f2a"), Ok("4f2a9c01d3e58b76".into()));
        assert_eq!(
            resolve_id("4F2A9C01D3E58B76"),
            Ok("4f2a9c01d3e58b76".into())
        );
        assert_eq!(resolve_id("0"), Ok("00c0ffee00000002".into()));
        assert_eq!(resolve_id("10.0.0.2:6379"), Ok("4f2b000000000001".into()));
        assert_eq!(
            resolve_id("4f2"),
            Err("ID prefix 4f2 is ambiguous: it matches 2 members".into())
        );
        assert_eq!(
            resolve_id("5"),
            Err("no member has an ID that starts with 5".into())
        );
        assert!(resolve_id("").is_err());
        assert!(resolve_id("node-1").is_err());
        assert!(resolve_id("4f2a9c01d3e58b760").is_err());
    }

    #[test]
    fn an_address_that_two_members_share_is_rejected() {
        let mut members = members();
        members[1].address = "10.0.0.1:6379".into();
        members[1].silent = true;
        let error = resolve("10.0.0.1:6379", &members, "h:1").unwrap_err();
        assert_eq!(error.exit_code(), 2);
        assert_eq!(
            error.failure.remedy,
            "use one of their IDs: 4f2a9c01d3e58b76, 4f2b000000000001 (unreachable)"
        );
    }

    #[test]
    fn ids_in_redis_cluster_format_are_accepted() {
        let padded = format!("{}4f2a9c01d3e58b76", "0".repeat(24));
        assert_eq!(resolve_id(&padded), Ok("4f2a9c01d3e58b76".into()));
        let read = |json: &str| serde_json::from_str::<Id>(json).unwrap();
        assert_eq!(read(&format!("{padded:?}")), Id(0x4f2a_9c01_d3e5_8b76));
        assert_eq!(read("\"00c0ffee00000002\""), read("54324593195745282"));
        assert!(serde_json::from_str::<Id>("\"n1\"").is_err());
    }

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
        assert_eq!(
            serde_json::from_str::<RangeName>("4294967295").unwrap(),
            RangeName::META
        );
        assert_eq!(
            serde_json::from_str::<RangeName>("\"meta\"").unwrap(),
            RangeName::META
        );
        assert_eq!("17".parse(), Ok(RangeName(17)));
        assert!("-1".parse::<RangeName>().is_err());
    }
}
