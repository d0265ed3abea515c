//! `client-output-buffer-limit`.

use trilith_tests::Client;
use trilith_tests::redis::Oracle;

use super::trial::{Trial, await_that, info_number, say, shown};

const GET: &str = "CONFIG GET client-output-buffer-limit";
const DISCONNECTIONS: &str = "client_output_buffer_limit_disconnections";

fn set(client: &mut Client, limits: &str) -> String {
    shown(
        client
            .call(&["CONFIG", "SET", "client-output-buffer-limit", limits])
            .unwrap(),
    )
}

#[test]
fn values_are_read_and_rejected_as_redis_does() {
    if !Oracle::Redis.is_installed() {
        return;
    }
    let trial = Trial::new(&[]);
    let redis = Oracle::Redis
        .start(trial.directory.path(), &["--appendonly", "no"])
        .unwrap();
    let (mut ours, mut theirs) = (trial.connect(), redis.connect().unwrap());
    for limits in [
        "pubsub 0 0 0",
        "NORMAL 2mb 1m 3 replica 4 5 6",
        "slave 1gb 0 0 pubsub 7 8 9",
        "normal 0 0",
        "normal 0 0 0 master 1 1 1",
        "normal x 0 0",
        "normal 0 0 -1",
    ] {
        assert_eq!(set(&mut ours, limits), set(&mut theirs, limits), "{limits}");
        assert_eq!(say(&mut ours, GET), say(&mut theirs, GET), "{limits}");
    }
}

#[test]
fn a_client_is_disconnected_by_the_limits_of_its_class() {
    let trial = Trial::new(&[]);
    let (mut admin, value) = (trial.connect(), "x".repeat(2 << 20));
    for (limits, victim) in [
        ("normal 1mb 0 0 pubsub 0 0 0", "normal"),
        ("normal 0 1mb 0 pubsub 0 1mb 1000", "normal"),
        ("normal 0 0 0 pubsub 3mb 0 0", "pubsub"),
        ("normal 0 1mb 1000 pubsub 0 1mb 0", "pubsub"),
    ] {
        assert_eq!(set(&mut admin, limits), "OK");
        say(&mut admin, "CONFIG RESETSTAT");
        let (mut normal, mut subscriber) = (trial.raw(), trial.connect());
        say(&mut subscriber, "SUBSCRIBE c");
        // A stored value would be streamed instead of waiting in memory.
        normal.send("EVAL \"return string.rep(string.rep('x', 4096), 4096)\" 0\r\n");
        normal.expect("$");
        for _ in 0..8 {
            admin.call(&["PUBLISH", "c", &value]).unwrap();
        }
        await_that(limits, || info_number(&mut admin, DISCONNECTIONS) == 1);
        for class in ["normal", "pubsub"] {
            let left = say(&mut admin, &format!("CLIENT KILL TYPE {class}"));
            assert_eq!(left == "0", class == victim, "{limits}: {class}");
        }
    }
}

#[test]
fn the_lines_of_a_redis_conf_add_up_and_are_rewritten() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("redis.conf").display().to_string();
    let text =
        "client-output-buffer-limit replica 1 2 3\nclient-output-buffer-limit pubsub 4 5 6\n";
    std::fs::write(&path, text).unwrap();
    let trial = Trial::new(&["--config", &path]);
    let mut client = trial.connect();
    assert_eq!(
        say(&mut client, "CONFIG GET pubsub-buffer-limit"),
        "[pubsub-buffer-limit 4]"
    );
    set(&mut client, "normal 7m 0 0 pubsub 0 5 6");
    assert_eq!(say(&mut client, "CONFIG REWRITE"), "OK");
    for (flags, hard) in [(&[][..], 0), (&["--pubsub-buffer-limit", "9"], 9)] {
        let trial = Trial::new(&[&["--config", &path], flags].concat());
        let wanted = format!(
            "[client-output-buffer-limit normal 7000000 0 0 slave 1 2 3 pubsub {hard} 5 6]"
        );
        assert_eq!(say(&mut trial.connect(), GET), wanted);
    }
}
