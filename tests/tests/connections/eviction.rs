//! `max-data` as clients see it.

use trilith_tests::Client;

use crate::connections::trial::{
    Trial, await_that, converse, hear, info_number, say, shown, start,
};

fn fill(client: &mut Client) {
    for key in 0..200 {
        assert_eq!(
            say(client, &format!("SET {key} {}", "v".repeat(1000))),
            "OK"
        );
    }
}

#[test]
fn a_full_node_rejects_only_what_adds_data() {
    let trial = Trial::new(&[]);
    let client = &mut trial.connect();
    fill(client);
    let early = &mut trial.connect();
    converse(early, &[("MULTI", "OK"), ("SET early v", "QUEUED")]);
    say(client, "CONFIG SET max-data 100kb");
    await_that("the data is measured", || {
        info_number(client, "data_bytes") > 200_000
    });
    assert!(say(early, "EXEC").starts_with("EXECABORT "));
    for line in [
        "SET k v",
        "HSETEX h FIELDS 1 f v",
        "XGROUP CREATE x g 0 MKSTREAM",
    ] {
        assert!(say(client, line).starts_with("OOM "), "{line}");
    }
    converse(
        client,
        &[
            ("STRLEN 1", "1000"),
            ("DEL 1", "1"),
            ("MULTI", "OK"),
            ("DEL 2", "QUEUED"),
        ],
    );
    assert!(say(client, "INCR n").starts_with("OOM "));
    assert!(say(client, "EXEC").starts_with("EXECABORT "));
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
        let reply = shown(client.call(&["EVAL", script, "0"]).unwrap());
        assert!(reply.starts_with(expected), "{script}: {reply}");
    }
    converse(
        client,
        &[("DBSIZE", "199"), ("FLUSHDB", "OK"), ("SET k v", "OK")],
    );
}

#[test]
fn a_policy_evicts_only_with_a_limit_and_reports_each_key() {
    let trial = Trial::new(&[
        "--maxmemory-policy",
        "ALLKEYS-LRU",
        "--notify-keyspace-events",
        "Ee",
    ]);
    let (client, subscriber) = (&mut trial.connect(), &mut trial.connect());
    say(subscriber, "SUBSCRIBE __keyevent@0__:evicted");
    fill(client);
    converse(
        client,
        &[("DBSIZE", "200"), ("CONFIG SET max-data 1", "OK")],
    );
    let evicted: std::collections::BTreeSet<String> = (0..200).map(|_| hear(subscriber)).collect();
    assert_eq!(
        (evicted.len(), info_number(client, "evicted_keys")),
        (200, 200)
    );
    converse(client, &[("DBSIZE", "0"), ("CONFIG RESETSTAT", "OK")]);
    assert_eq!(info_number(client, "evicted_keys"), 0);
}

#[test]
fn a_cache_is_told_that_its_archive_is_not_limited() {
    const CACHE: &str = "--max-data 32mb --maxmemory-policy allkeys-lru";
    for (more, is_told) in [
        ("", true),
        ("--appendonly no", false),
        ("--archive-retain 0", false),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let arguments = Vec::from_iter(CACHE.split(' ').chain(more.split_whitespace()));
        let log = start(directory.path(), &arguments).output();
        assert_eq!(
            log.contains("max-data does not limit the archive"),
            is_told,
            "{log}"
        );
    }
}
