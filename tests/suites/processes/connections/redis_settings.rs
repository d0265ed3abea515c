//! Redis's settings that tools and configuration files commonly set.

use trilith_tests::Reply;
use trilith_tests::redis::Oracle;

use super::fixture::{Fixture, assert_replies, info_number, query, query_reply, render};

#[test]
fn defaults_and_bounds_match_redis() {
    if !Oracle::Redis.is_installed() {
        return;
    }
    let fixture = Fixture::new(&[]);
    let redis = Oracle::Redis
        .start(fixture.directory.path(), &["--appendonly", "no"])
        .unwrap();
    let (mut client, mut oracle) = (fixture.connect(), redis.connect().unwrap());
    let patterns = "active* lazyfree-* lfu-* latency-tracking* tracking-* slowlog-entry-* set-max-* sanitize-* slave-*";
    let Reply::Array(pairs) = query_reply(&mut client, &format!("CONFIG GET {patterns}")) else {
        panic!("no list");
    };
    assert!(pairs.len() > 50);
    for name in pairs.into_iter().step_by(2).map(render) {
        let get = format!("CONFIG GET {name}");
        assert_eq!(query(&mut client, &get), query(&mut oracle, &get));
        for value in ["no", "7", "101"] {
            let set = format!("CONFIG SET {name} {value}");
            let is_ok =
                [&mut client, &mut oracle].map(|connection| query(connection, &set) == "OK");
            assert_eq!(is_ok[0], is_ok[1], "{set}");
            assert_eq!(query(&mut client, &get), query(&mut oracle, &get), "{set}");
        }
    }
}

#[test]
fn settings_survive_a_rewrite_in_both_file_formats() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("settings").display().to_string();
    for text in [
        "lazyfree-lazy-user-del yes\nlatency-tracking-info-percentiles 1 2.5\n",
        "lazyfree-lazy-user-del = true\nlatency-tracking-info-percentiles = \"1 2.5\"\n",
    ] {
        std::fs::write(&path, text).unwrap();
        let fixture = Fixture::new(&["--config", &path]);
        let set = "CONFIG SET hz 50 slave-read-only no sanitize-dump-payload clients";
        assert_replies(
            &mut fixture.connect(),
            &[(set, "OK"), ("CONFIG REWRITE", "OK")],
        );
        let fixture = Fixture::new(&["--config", &path]);
        assert_eq!(
            query(
                &mut fixture.connect(),
                "CONFIG GET hz *user-del *percentiles replica-read-only sanitize*"
            ),
            "[hz 50 latency-tracking-info-percentiles 1 2.5 lazyfree-lazy-user-del yes replica-read-only no \
             sanitize-dump-payload clients]"
        );
    }
}

#[test]
fn unsupported_safety_settings_are_rejected() {
    let fixture = Fixture::new(&[]);
    for setting in [
        "min-replicas-to-write 1",
        "acl-pubsub-default allchannels",
        "hide-user-data-from-log yes",
    ] {
        let reply = query(&mut fixture.connect(), &format!("CONFIG SET {setting}"));
        assert!(reply.starts_with("ERR Unknown option"), "{reply}");
    }
}

#[test]
fn latency_slowlog_and_tracking_settings_take_effect() {
    let fixture = Fixture::new(&["--latency-tracking", "no", "--tracking-table-max-keys", "2"]);
    let client = &mut fixture.connect();
    assert_replies(
        client,
        &[("CLIENT TRACKING ON", "OK"), ("EXISTS a b c d", "0")],
    );
    assert_eq!(info_number(client, "tracking_total_keys"), 2);
    query(client, "CONFIG SET tracking-table-max-keys 1");
    assert_eq!(info_number(client, "tracking_total_keys"), 1);

    query(
        client,
        "CONFIG SET latency-tracking yes latency-tracking-info-percentiles 12.5",
    );
    query(client, "PING");
    let stats = query(client, "INFO latencystats");
    assert!(
        stats.contains("usec_ping:p12.5=") && !stats.contains("exists"),
        "{stats}"
    );

    query(client, "CONFIG RESETSTAT");
    query(
        client,
        "CONFIG SET slowlog-log-slower-than 0 slowlog-entry-max-argc 2 slowlog-entry-max-string-len 2",
    );
    query(client, "DEL a b");
    let entry = query(client, "SLOWLOG GET 1");
    assert!(
        entry.contains("[DE... (1 more bytes) ... (2 more arguments)]"),
        "{entry}"
    );
    assert!(info_number(client, "slowlog_commands_count") >= 2);
}
