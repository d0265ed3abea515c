//! Redis's settings that tools and configuration files commonly set.

use trilith_tests::Reply;
use trilith_tests::redis::Oracle;

use super::fixture::Fixture;
use crate::support::{ClientExt, TextExt, render};

#[test]
fn defaults_and_bounds_match_redis() {
    if !Oracle::Redis.is_installed() {
        return;
    }
    let fixture = Fixture::new(&[]);
    let redis = fixture.start_oracle();
    let (mut client, mut oracle) = (fixture.connect(), redis.connect().unwrap());
    let patterns = "active* lazyfree-* lfu-* latency-tracking* tracking-* slowlog-entry-* set-max-* sanitize-* slave-*";
    let Reply::Array(pairs) = client.execute(&format!("CONFIG GET {patterns}")) else {
        panic!("no list");
    };
    assert!(pairs.len() > 50);
    for name in pairs.into_iter().step_by(2).map(render) {
        let get = format!("CONFIG GET {name}");
        assert_eq!(client.query(&get), oracle.query(&get));
        for value in ["no", "7", "101"] {
            let set = format!("CONFIG SET {name} {value}");
            let is_ok = [&mut client, &mut oracle].map(|client| client.query(&set) == "OK");
            assert_eq!(is_ok[0], is_ok[1], "{set}");
            assert_eq!(client.query(&get), oracle.query(&get), "{set}");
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
        let mut client = fixture.connect();
        client.assert_ok("CONFIG SET hz 50 slave-read-only no sanitize-dump-payload clients");
        client.assert_ok("CONFIG REWRITE");
        let fixture = Fixture::new(&["--config", &path]);
        fixture.connect().assert_reply(
            "CONFIG GET hz *user-del *percentiles replica-read-only sanitize*",
            "[hz 50 latency-tracking-info-percentiles 1 2.5 lazyfree-lazy-user-del yes replica-read-only no \
             sanitize-dump-payload clients]",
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
        let reply = fixture.connect().query(&format!("CONFIG SET {setting}"));
        assert!(reply.starts_with("ERR Unknown option"), "{reply}");
    }
}

#[test]
fn latency_slowlog_and_tracking_settings_take_effect() {
    let fixture = Fixture::new(&["--latency-tracking", "no", "--tracking-table-max-keys", "2"]);
    let client = &mut fixture.connect();
    client.assert_ok("CLIENT TRACKING ON");
    client.assert_reply("EXISTS a b c d", "0");
    assert_eq!(client.info_number("tracking_total_keys"), 2);
    client.query("CONFIG SET tracking-table-max-keys 1");
    assert_eq!(client.info_number("tracking_total_keys"), 1);

    client.query("CONFIG SET latency-tracking yes latency-tracking-info-percentiles 12.5");
    client.query("PING");
    let stats = client.query("INFO latencystats");
    stats.assert_contains(&["usec_ping:p12.5="]);
    stats.assert_lacks(&["exists"]);

    client.query("CONFIG RESETSTAT");
    client.query("CONFIG SET slowlog-log-slower-than 0 slowlog-entry-max-argc 2 slowlog-entry-max-string-len 2");
    client.query("DEL a b");
    let entry = client.query("SLOWLOG GET 1");
    entry.assert_contains(&["[DE... (1 more bytes) ... (2 more arguments)]"]);
    assert!(client.info_number("slowlog_commands_count") >= 2);
}
