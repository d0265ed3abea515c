//! ACL rules that must wait until all members of the cluster are upgraded.

use trilith_cluster::ring::meta::{ClusterMap, UserChange};
use trilith_redis::command::table::find;
use trilith_session::access::is_unimplemented;

/// The first semantics version in which ACL rules may name unimplemented commands. An older node would disable such a user.
const SINCE_SEMANTICS: u8 = 4;

/// Commands introduced with `SINCE_SEMANTICS`. They are never logged, so the command table has no version for them.
const NEW_COMMANDS: &[&str] = &[
    "cluster|myshardid",
    "compact",
    "module",
    "psync",
    "replconf",
    "ring|fence",
    "role",
    "sentinel",
    "sync",
    "waitaof",
];

fn is_new(target: &str) -> bool {
    let command = target.split('|').next().unwrap_or(target);
    is_unimplemented(target)
        || find(command.as_bytes()).is_some_and(|spec| spec.semantics >= SINCE_SEMANTICS)
        || NEW_COMMANDS.contains(&command)
        || NEW_COMMANDS.contains(&target)
}

/// Returns a rule in `changes` that some member of the cluster is too old to parse.
pub fn find_unsupported_rule<'a>(changes: &'a [UserChange], map: &ClusterMap) -> Option<&'a str> {
    if map.semantics >= SINCE_SEMANTICS {
        return None;
    }
    let users = changes.iter().filter_map(|change| change.after.as_deref());
    users
        .flat_map(str::split_ascii_whitespace)
        .map(|rule| rule.trim_end_matches(')'))
        .find(|rule| rule.strip_prefix(['+', '-']).is_some_and(is_new))
}

#[cfg(test)]
mod tests {
    use trilith_cluster::ring::{NodeId, Quorum};

    use super::*;

    #[test]
    fn rules_that_older_members_cannot_read_wait_for_the_upgrade() {
        let mut map =
            ClusterMap::single_node(NodeId(1), "127.0.0.1:1".into(), "a".into(), Quorum::SINGLE);
        let mut unsupported = |semantics, rules: &str| {
            map.semantics = semantics;
            let changes = [UserChange {
                name: "app".to_owned(),
                before: None,
                after: Some(rules.to_owned()),
            }];
            find_unsupported_rule(&changes, &map).map(str::to_owned)
        };
        let (old, rules) = (SINCE_SEMANTICS - 1, "on -@all +get (~a -@all +hexpire)");
        assert_eq!(unsupported(old, rules).unwrap(), "+hexpire");
        let rule = unsupported(old, "on +sentinel|masters");
        assert_eq!(rule.unwrap(), "+sentinel|masters");
        assert_eq!(unsupported(old, "on ~json.a -@all +get"), None);
        assert_eq!(unsupported(SINCE_SEMANTICS, rules), None);
    }
}
