//! `max-data` as clients see it.

use std::collections::BTreeSet;

use trilith_tests::Client;

use crate::connections::fixture::{Fixture, start, wait_for};
use crate::support::{ClientExt, split_args};

fn fill(client: &mut Client) {
    for key in 0..200 {
        client.assert_ok(&format!("SET {key} {}", "v".repeat(1000)));
    }
}

#[test]
fn a_full_node_rejects_only_commands_that_add_data() {
    let fixture = Fixture::new(&[]);
    let client = &mut fixture.connect();
    fill(client);
    let early = &mut fixture.connect();
    early.assert_ok("MULTI");
    early.assert_reply("SET early v", "QUEUED");
    client.query("CONFIG SET max-data 100kb");
    wait_for("the data is measured", || {
        client.info_number("data_bytes") > 200_000
    });
    assert!(early.query("EXEC").starts_with("EXECABORT "));
    for line in [
        "SET k v",
        "HSETEX h FIELDS 1 f v",
        "XGROUP CREATE x g 0 MKSTREAM",
    ] {
        assert!(client.query(line).starts_with("OOM "), "{line}");
    }
    client.assert_reply("STRLEN 1", "1000");
    client.assert_reply("DEL 1", "1");
    client.assert_ok("MULTI");
    client.assert_reply("DEL 2", "QUEUED");
    assert!(client.query("INCR n").starts_with("OOM "));
    assert!(client.query("EXEC").starts_with("EXECABORT "));
    for (script, expected) in [
        ("return redis.call('SET', 'k', 'v')", "OOM "),
        (
            "redis.call('DEL', '2') return redis.call('SET', 'k', 'v')",
            "OK",
        ),
        ("#!lua\nreturn 1", "OOM "),
        ("#!lua flags=no-writes\nreturn 1", "1"),
        (
            "#!lua flags=allow-oom\nreturn redis.call('SET', 'k', 'v')",
            "OK",
        ),
    ] {
        let reply = client.query_args(&["EVAL", script, "0"]);
        assert!(reply.starts_with(expected), "{script}: {reply}");
    }
    client.assert_reply("DBSIZE", "199");
    client.assert_ok("FLUSHDB");
    client.assert_ok("SET k v");
}

#[test]
fn eviction_needs_a_size_limit_and_reports_each_key() {
    let args = split_args("--maxmemory-policy ALLKEYS-LRU --notify-keyspace-events Ee");
    let fixture = Fixture::new(&args);
    let (client, subscriber) = (&mut fixture.connect(), &mut fixture.connect());
    subscriber.query("SUBSCRIBE __keyevent@0__:evicted");
    fill(client);
    client.assert_reply("DBSIZE", "200");
    client.assert_ok("CONFIG SET max-data 1");
    let evicted = BTreeSet::from_iter((0..200).map(|_| subscriber.receive_text()));
    assert_eq!(evicted.len(), 200);
    assert_eq!(client.info_number("evicted_keys"), 200);
    client.assert_reply("DBSIZE", "0");
    client.assert_ok("CONFIG RESETSTAT");
    assert_eq!(client.info_number("evicted_keys"), 0);
}

#[test]
fn an_evicting_node_warns_that_its_archive_size_is_unlimited() {
    const CACHE: &str = "--max-data 32mb --maxmemory-policy allkeys-lru";
    for (extra_args, warns) in [
        ("", true),
        ("--appendonly no", false),
        ("--archive-retain 0", false),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let args = Vec::from_iter(CACHE.split(' ').chain(extra_args.split_whitespace()));
        let log = start(directory.path(), &args).output();
        let has_warning = log.contains("max-data does not limit the archive");
        assert_eq!(has_warning, warns, "{log}");
    }
}
