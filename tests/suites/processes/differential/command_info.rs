//! Compares the COMMAND output for each command and subcommand that both servers have. Client libraries use it for routing.

use std::collections::BTreeMap;

use trilith_tests::redis::Oracle;
use trilith_tests::{Client, Reply, ServerOptions};

/// Redis subcommands that this server lacks: Redis's cluster administration, module loading and LATENCY GRAPH.
const ABSENT: &[&str] = &[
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
        let mut names: Vec<String> = as_array(&row[at])
            .iter()
            .map(|name| format!("{name:?}"))
            .collect();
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
fn command_rows(client: &mut Client) -> BTreeMap<String, Vec<String>> {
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
    if !Oracle::Redis.is_installed() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let redis = Oracle::Redis
        .start(directory.path(), &["--appendonly", "no"])
        .unwrap();
    let options = ServerOptions::default().appendfsync("no");
    let server = options.start(&directory.path().join("store")).unwrap();
    let expected_rows = command_rows(&mut redis.connect().unwrap());
    let actual_rows = command_rows(&mut server.connect().unwrap());

    let mut shared = 0;
    let (mut absent, mut differences) = (Vec::new(), Vec::new());
    for (name, expected) in &expected_rows {
        let command = name.split('|').next().unwrap();
        match actual_rows.get(name) {
            Some(row) => {
                let unequal = row
                    .iter()
                    .zip(expected)
                    .filter(|(actual, reference)| actual != reference);
                differences.extend(
                    unequal.map(|(actual, reference)| format!("{name}: {actual}, not {reference}")),
                );
                shared += 1;
            }
            None if actual_rows.contains_key(command) => absent.push(name.as_str()),
            None => {}
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert!(shared > 150, "only {shared} are shared");
    assert_eq!(absent, ABSENT);
}
