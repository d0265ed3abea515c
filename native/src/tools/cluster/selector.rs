//! Resolves the node that an operator names on the command line.

use crate::tools::client::id::{Id, strip_padding};
use crate::tools::client::status::Member;
use crate::tools::error::CliError;

/// Resolves `selector` to a member. The selector is an address, an ID or an unambiguous ID prefix.
pub fn resolve(selector: &str, members: &[Member], node_address: &str) -> Result<Id, CliError> {
    let is_at_address = |member: &&Member| member.address == selector;
    let at_address: Vec<&Member> = members.iter().filter(is_at_address).collect();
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
    let ids = members.iter().map(|member| member.id);
    let matching: Vec<Id> = ids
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
            let count = ids.len();
            Err(CliError::usage(
                format!("ID prefix {prefix} is ambiguous: it matches {count} members"),
                format!("use a longer prefix of one of {}", ids.join(", ")),
            ))
        }
    }
}

/// Returns the error for an address that several members share, as a node and its replacement may.
fn ambiguous_address(address: &str, members: &[&Member]) -> CliError {
    let name = |member: &&Member| match member.is_unreachable {
        true => format!("{} (unreachable)", member.id),
        false => member.id.to_string(),
    };
    let names: Vec<String> = members.iter().map(name).collect();
    let count = names.len();
    CliError::usage(
        format!("address {address} is ambiguous: it matches {count} members"),
        format!("use one of their IDs: {}", names.join(", ")),
    )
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
        for (selector, expected) in [
            ("4f2a", Ok("4f2a9c01d3e58b76")),
            ("4F2A9C01D3E58B76", Ok("4f2a9c01d3e58b76")),
            ("0", Ok("00c0ffee00000002")),
            ("10.0.0.2:6379", Ok("4f2b000000000001")),
            (
                "4f2",
                Err("ID prefix 4f2 is ambiguous: it matches 2 members"),
            ),
            ("5", Err("no member has an ID that starts with 5")),
        ] {
            let resolved = resolve_id(selector);
            assert_eq!(resolved.as_deref().map_err(String::as_str), expected);
        }
        assert!(resolve_id("").is_err());
        assert!(resolve_id("node-1").is_err());
        assert!(resolve_id("4f2a9c01d3e58b760").is_err());
    }

    #[test]
    fn an_address_that_two_members_share_is_rejected() {
        let mut members = members();
        members[1].address = "10.0.0.1:6379".into();
        members[1].is_unreachable = true;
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
}
