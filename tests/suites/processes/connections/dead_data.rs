//! Expired or deleted data never makes a read exceed its memory quota.

use trilith_redis::command::table::{Flag, Handler, Spec, TABLE};
use trilith_tests::dead_data::{Context, DataSize, cases, load};
use trilith_tests::{Reply, ServerOptions};

/// Each hash's expired values exceed the 32 MiB quota, and are so many that reads need a separate scan for live fields.
const SIZE: DataSize = DataSize {
    fields: 4_300,
    value_bytes: 8_200,
    keys: 2_000,
    elements: 1_000,
};

fn reads_keys(spec: &Spec) -> bool {
    let is_for_store = !matches!(spec.handler, Handler::Session(..));
    is_for_store && !spec.has_flag(Flag::Write)
}

#[test]
fn every_read_command_has_a_case() {
    let cases = cases();
    let has_case = |name: &str| {
        let start = format!("{} ", name.to_uppercase());
        let mut cases = cases.iter();
        cases.any(|case| format!("{case} ").starts_with(&start))
    };
    let reads = TABLE.iter().filter(|spec| reads_keys(spec));
    let names = reads.map(|spec| spec.name);
    let missing: Vec<_> = names.filter(|name| !has_case(name)).collect();
    assert!(
        missing.is_empty(),
        "add {missing:?} to tests/rig/dead_data/cases.rs"
    );
}

#[test]
fn every_read_command_succeeds_over_dead_data() {
    let directory = tempfile::tempdir().unwrap();
    let options = ServerOptions::default().appendfsync("no");
    let options = options.arguments(["--memory", "16mb", "--appendonly", "no"]);
    let server = options.start(&directory.path().join("store")).unwrap();
    let mut client = server.connect().unwrap();
    load(&mut client, SIZE).unwrap();
    for context in Context::ALL {
        for case in cases().iter().filter(|case| context.allows(case)) {
            context.run(&mut client, case).unwrap();
        }
        for (case, expected) in [
            ("HKEYS {d}hash", 43),
            ("HKEYS {d}timed", 43),
            ("HKEYS {d}lone", 1),
            ("HKEYS {d}void", 0),
            ("KEYS expired:*", 20),
            ("SCANRANGE a z", 40),
        ] {
            let reply = context.run(&mut client, case).unwrap();
            let is_expected = matches!(&reply, Reply::Array(items) if items.len() == expected);
            assert!(is_expected, "{case} ({context:?}): {reply:?}");
        }
    }
}
