//! Compares the COMMAND output for each command and subcommand that both servers have. Client libraries use it for routing.

use std::collections::BTreeMap;

use trilith_tests::redis::Oracle;
use trilith_tests::{Client, Reply};

use crate::differential::with_servers;

/// Redis subcommands that this server lacks: Redis's cluster administration, module loading and LATENCY GRAPH.
const UNSUPPORTED_SUBCOMMANDS: &[&str] = &[
    "cluster|addslots",
    "cluster|addslotsrange",
    "cluster|bumpepoch",
    "cluster|count-failure-reports",
    "cluster|delslots",
    "cluster|delslotsrange",
    "cluster|failover",
    "cluster|flushslots",
    "cluster|forget",
    "cluster|meet",
    "cluster|migration",
    "cluster|replicate",
    "cluster|reset",
    "cluster|saveconfig",
    "cluster|set-config-epoch",
    "cluster|setslot",
    "cluster|slot-stats",
    "cluster|syncslots",
    "latency|graph",
    "module|load",
    "module|loadex",
    "module|unload",
];

/// The indexes of a row's unordered fields: flags, ACL categories and tips.
const UNORDERED_FIELDS: [usize; 3] = [2, 6, 7];
const KEY_SPECS_FIELD: usize = 8;
const SUBCOMMANDS_FIELD: usize = 9;

fn as_array(reply: &Reply) -> &[Reply] {
    match reply {
        Reply::Array(items) => items,
        other => panic!("not a list: {other:?}"),
    }
}

fn as_text(reply: &Reply) -> String {
    match reply {
        Reply::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        other => panic!("not a string: {other:?}"),
    }
}

/// Normalises a row: removes its subcommands and the notes of its key specifications, and sorts its unordered fields.
fn normalise(row: &[Reply]) -> Vec<String> {
    let mut parts: Vec<String> = row.iter().map(|part| format!("{part:?}")).collect();
    for at in UNORDERED_FIELDS {
        let names = as_array(&row[at]).iter();
        let mut names = Vec::from_iter(names.map(|name| format!("{name:?}")));
        names.sort();
        parts[at] = names.join(" ");
    }
    let specifications = as_array(&row[KEY_SPECS_FIELD]).iter().map(|specification| {
        let pairs = as_array(specification).chunks(2);
        let fields = pairs.filter(|pair| as_text(&pair[0]) != "notes");
        format!("{:?}", fields.collect::<Vec<_>>())
    });
    parts[KEY_SPECS_FIELD] = specifications.collect();
    parts.truncate(SUBCOMMANDS_FIELD);
    parts
}

/// Returns a server's normalised COMMAND rows, including subcommands, by name.
fn command_rows(mut client: Client) -> BTreeMap<String, Vec<String>> {
    let reply = client.call(&["COMMAND"]).unwrap();
    let mut rows = BTreeMap::new();
    for row in as_array(&reply).iter().map(as_array) {
        let subcommands = as_array(&row[SUBCOMMANDS_FIELD]).iter().map(as_array);
        for row in std::iter::once(row).chain(subcommands) {
            rows.insert(as_text(&row[0]), normalise(row));
        }
    }
    rows
}

#[test]
fn command_info_matches_redis() {
    with_servers(Oracle::Redis, |clients| {
        let [expected_rows, actual_rows] = clients.map(command_rows);

        let mut shared = 0;
        let (mut absent, mut differences) = (Vec::new(), Vec::new());
        for (name, expected) in &expected_rows {
            let command = name.split('|').next().unwrap();
            match actual_rows.get(name) {
                Some(row) => {
                    for (actual, expected) in row.iter().zip(expected) {
                        if actual != expected {
                            differences.push(format!("{name}: {actual}, not {expected}"));
                        }
                    }
                    shared += 1;
                }
                None if actual_rows.contains_key(command) => absent.push(name.as_str()),
                None => {}
            }
        }
        assert!(differences.is_empty(), "{}", differences.join("\n"));
        assert!(shared > 150, "only {shared} are shared");
        assert_eq!(absent, UNSUPPORTED_SUBCOMMANDS);
    });
}
