//! What COMMAND tells of each command and subcommand that both servers have: libraries route by it.

use std::collections::BTreeMap;

use trilith_tests::redis::Oracle;
use trilith_tests::{Client, Reply, ServerOptions};

/// Subcommands of Redis for what there is not here: its way of operating a cluster, and a drawing.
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

/// The places of a row's parts that are sets: flags, categories, tips.
const SETS: [usize; 3] = [2, 6, 7];
const KEY_SPECIFICATIONS: usize = 8;
const SUBCOMMANDS: usize = 9;

fn list(reply: &Reply) -> &[Reply] {
    match reply {
        Reply::Array(items) => items,
        other => panic!("not a list: {other:?}"),
    }
}

fn text(reply: &Reply) -> String {
    match reply {
        Reply::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        other => panic!("not a text: {other:?}"),
    }
}

/// A row without its subcommands and the notes for people, its sets in order.
fn comparable(row: &[Reply]) -> Vec<String> {
    let mut parts: Vec<String> = row.iter().map(|part| format!("{part:?}")).collect();
    for at in SETS {
        let mut names: Vec<String> = list(&row[at])
            .iter()
            .map(|name| format!("{name:?}"))
            .collect();
        names.sort();
        parts[at] = names.join(" ");
    }
    let specifications = list(&row[KEY_SPECIFICATIONS]).iter().map(|specification| {
        let pairs = list(specification).chunks(2);
        let told = pairs.filter(|pair| text(&pair[0]) != "notes");
        format!("{:?}", told.collect::<Vec<_>>())
    });
    parts[KEY_SPECIFICATIONS] = specifications.collect();
    parts.truncate(SUBCOMMANDS);
    parts
}

/// What a server tells of its commands and their subcommands, by name.
fn described(client: &mut Client) -> BTreeMap<String, Vec<String>> {
    let reply = client.call(&["COMMAND"]).unwrap();
    let mut rows = BTreeMap::new();
    for row in list(&reply).iter().map(list) {
        let subcommands = list(&row[SUBCOMMANDS]).iter().map(list);
        for row in std::iter::once(row).chain(subcommands) {
            rows.insert(text(&row[0]), comparable(row));
        }
    }
    rows
}

#[test]
fn shared_commands_are_described_as_redis_does() {
    if !Oracle::Redis.is_installed() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let theirs = Oracle::Redis
        .start(directory.path(), &["--appendonly", "no"])
        .unwrap();
    let options = ServerOptions::default().appendfsync("no");
    let ours = options.start(&directory.path().join("store")).unwrap();
    let theirs = described(&mut theirs.connect().unwrap());
    let ours = described(&mut ours.connect().unwrap());

    let mut shared = 0;
    let (mut absent, mut differences) = (Vec::new(), Vec::new());
    for (name, expected) in &theirs {
        let command = name.split('|').next().unwrap();
        match ours.get(name) {
            Some(row) => {
                let unequal = row
                    .iter()
                    .zip(expected)
                    .filter(|(ours, theirs)| ours != theirs);
                differences
                    .extend(unequal.map(|(ours, theirs)| format!("{name}: {ours}, not {theirs}")));
                shared += 1;
            }
            None if ours.contains_key(command) => absent.push(name.as_str()),
            None => {}
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert!(shared > 150, "only {shared} are shared");
    assert_eq!(absent, ABSENT);
}
