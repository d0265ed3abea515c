//! `max-data` as clients see it.

use trilith_tests::Client;

use crate::connections::fixture::{
    Fixture, assert_replies, info_number, query, receive_text, render, start, wait_for,
};

fn fill(client: &mut Client) {
    for key in 0..200 {
        assert_eq!(
            query(client, &format!("SET {key} {}", "v".repeat(1000))),
            "OK"
        );
    }
}

#[test]
fn a_full_node_rejects_only_commands_that_add_data() {
    let fixture = Fixture::new(&[]);
    let client = &mut fixture.connect();
    fill(client);
    let early = &mut fixture.connect();
    assert_replies(early, &[("MULTI", "OK"), ("SET early v", "QUEUED")]);
    query(client, "CONFIG SET max-data 100kb");
    wait_for("the data is measured", || {
        info_number(client, "data_bytes") > 200_000
    });
    assert!(query(early, "EXEC").starts_with("EXECABORT "));
    for line in [
        "SET k v",
        "HSETEX h FIELDS 1 f v",
        "XGROUP CREATE x g 0 MKSTREAM",
    ] {
        assert!(query(client, line).starts_with("OOM "), "{line}");
    }
    assert_replies(
        client,
        &[
            ("STRLEN 1", "1000"),
            ("DEL 1", "1"),
            ("MULTI", "OK"),
            ("DEL 2", "QUEUED"),
        ],
    );
    assert!(query(client, "INCR n").starts_with("OOM "));
    assert!(query(client, "EXEC").starts_with("EXECABORT "));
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
        let reply = render(client.call(&["EVAL", script, "0"]).unwrap());
        assert!(reply.starts_with(expected), "{script}: {reply}");
    }
    assert_replies(
        client,
        &[("DBSIZE", "199"), ("FLUSHDB", "OK"), ("SET k v", "OK")],
    );
}

#[test]
fn a_policy_evicts_only_with_a_limit_and_reports_each_key() {
    let fixture = Fixture::new(&[
        "--maxmemory-policy",
        "ALLKEYS-LRU",
        "--notify-keyspace-events",
        "Ee",
    ]);
    let (client, subscriber) = (&mut fixture.connect(), &mut fixture.connect());
    query(subscriber, "SUBSCRIBE __keyevent@0__:evicted");
    fill(client);
    assert_replies(
        client,
        &[("DBSIZE", "200"), ("CONFIG SET max-data 1", "OK")],
    );
    let evicted: std::collections::BTreeSet<String> =
        (0..200).map(|_| receive_text(subscriber)).collect();
    assert_eq!(
        (evicted.len(), info_number(client, "evicted_keys")),
        (200, 200)
    );
    assert_replies(client, &[("DBSIZE", "0"), ("CONFIG RESETSTAT", "OK")]);
    assert_eq!(info_number(client, "evicted_keys"), 0);
}

#[test]
fn a_cache_warns_that_its_archive_is_not_limited() {
    const CACHE: &str = "--max-data 32mb --maxmemory-policy allkeys-lru";
    for (extra_args, warns) in [
        ("", true),
        ("--appendonly no", false),
        ("--archive-retain 0", false),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let args = Vec::from_iter(CACHE.split(' ').chain(extra_args.split_whitespace()));
        let log = start(directory.path(), &args).output();
        assert_eq!(
            log.contains("max-data does not limit the archive"),
            warns,
            "{log}"
        );
    }
}
