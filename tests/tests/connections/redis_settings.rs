//! Redis's settings that tools and configuration files commonly set.

use trilith_tests::Reply;
use trilith_tests::redis::Oracle;

use super::trial::{Trial, ask, converse, info_number, say, shown};

#[test]
fn defaults_and_ranges_are_those_of_redis() {
    if !Oracle::Redis.is_installed() {
        return;
    }
    let trial = Trial::new(&[]);
    let redis = Oracle::Redis
        .start(trial.directory.path(), &["--appendonly", "no"])
        .unwrap();
    let (mut ours, mut theirs) = (trial.connect(), redis.connect().unwrap());
    let patterns = "active* lazyfree-* lfu-* latency-tracking* tracking-* slowlog-entry-* set-max-* sanitize-* slave-*";
    let Reply::Array(pairs) = ask(&mut ours, &format!("CONFIG GET {patterns}")) else {
        panic!("no list");
    };
    assert!(pairs.len() > 50);
    for name in pairs.into_iter().step_by(2).map(shown) {
        let get = format!("CONFIG GET {name}");
        assert_eq!(say(&mut ours, &get), say(&mut theirs, &get));
        for value in ["no", "7", "101"] {
            let set = format!("CONFIG SET {name} {value}");
            let is_ok = [&mut ours, &mut theirs].map(|client| say(client, &set) == "OK");
            assert_eq!(is_ok[0], is_ok[1], "{set}");
            assert_eq!(say(&mut ours, &get), say(&mut theirs, &get), "{set}");
        }
    }
}

#[test]
fn they_survive_a_rewrite_in_both_forms() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("settings").display().to_string();
    for text in [
        "lazyfree-lazy-user-del yes\nlatency-tracking-info-percentiles 1 2.5\n",
        "lazyfree-lazy-user-del = true\nlatency-tracking-info-percentiles = \"1 2.5\"\n",
    ] {
        std::fs::write(&path, text).unwrap();
        let trial = Trial::new(&["--config", &path]);
        let set = "CONFIG SET hz 50 slave-read-only no sanitize-dump-payload clients";
        converse(
            &mut trial.connect(),
            &[(set, "OK"), ("CONFIG REWRITE", "OK")],
        );
        let trial = Trial::new(&["--config", &path]);
        assert_eq!(
            say(
                &mut trial.connect(),
                "CONFIG GET hz *user-del *percentiles replica-read-only sanitize*"
            ),
            "[hz 50 latency-tracking-info-percentiles 1 2.5 lazyfree-lazy-user-del yes replica-read-only no \
             sanitize-dump-payload clients]"
        );
    }
}

#[test]
fn settings_that_would_promise_protection_are_rejected() {
    let trial = Trial::new(&[]);
    for setting in [
        "min-replicas-to-write 1",
        "acl-pubsub-default allchannels",
        "hide-user-data-from-log yes",
    ] {
        let reply = say(&mut trial.connect(), &format!("CONFIG SET {setting}"));
        assert!(reply.starts_with("ERR Unknown option"), "{reply}");
    }
}

#[test]
fn those_of_latency_tracking_the_slow_log_and_client_tracking_take_effect() {
    let trial = Trial::new(&["--latency-tracking", "no", "--tracking-table-max-keys", "2"]);
    let client = &mut trial.connect();
    converse(
        client,
        &[("CLIENT TRACKING ON", "OK"), ("EXISTS a b c d", "0")],
    );
    assert_eq!(info_number(client, "tracking_total_keys"), 2);
    say(client, "CONFIG SET tracking-table-max-keys 1");
    assert_eq!(info_number(client, "tracking_total_keys"), 1);

    say(
        client,
        "CONFIG SET latency-tracking yes latency-tracking-info-percentiles 12.5",
    );
    say(client, "PING");
    let stats = say(client, "INFO latencystats");
    assert!(
        stats.contains("usec_ping:p12.5=") && !stats.contains("exists"),
        "{stats}"
    );

    say(client, "CONFIG RESETSTAT");
    say(
        client,
        "CONFIG SET slowlog-log-slower-than 0 slowlog-entry-max-argc 2 slowlog-entry-max-string-len 2",
    );
    say(client, "DEL a b");
    let entry = say(client, "SLOWLOG GET 1");
    assert!(
        entry.contains("[DE... (1 more bytes) ... (2 more arguments)]"),
        "{entry}"
    );
    assert!(info_number(client, "slowlog_commands_count") >= 2);
}
