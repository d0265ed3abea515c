//! `client-output-buffer-limit`.

use trilith_tests::Client;
use trilith_tests::redis::Oracle;

use super::fixture::{Fixture, wait_for};
use crate::support::ClientExt;

const GET_LIMITS: &str = "CONFIG GET client-output-buffer-limit";
const DISCONNECTIONS: &str = "client_output_buffer_limit_disconnections";

fn set_limits(client: &mut Client, limits: &str) -> String {
    client.query_args(&["CONFIG", "SET", "client-output-buffer-limit", limits])
}

#[test]
fn limits_are_parsed_and_rejected_as_in_redis() {
    if !Oracle::Redis.is_installed() {
        return;
    }
    let fixture = Fixture::new(&[]);
    let redis = fixture.start_oracle();
    let (mut client, mut oracle) = (fixture.connect(), redis.connect().unwrap());
    for limits in [
        "pubsub 0 0 0",
        "NORMAL 2mb 1m 3 replica 4 5 6",
        "slave 1gb 0 0 pubsub 7 8 9",
        "normal 0 0",
        "normal 0 0 0 master 1 1 1",
        "normal x 0 0",
        "normal 0 0 -1",
    ] {
        let [actual, expected] = [&mut client, &mut oracle]
            .map(|client| [set_limits(client, limits), client.query(GET_LIMITS)]);
        assert_eq!(actual, expected, "{limits}");
    }
}

#[test]
fn a_client_is_disconnected_by_the_limits_of_its_class() {
    let fixture = Fixture::new(&[]);
    let (mut admin, value) = (fixture.connect(), "x".repeat(2 << 20));
    for (limits, victim) in [
        ("normal 1mb 0 0 pubsub 0 0 0", "normal"),
        ("normal 0 1mb 0 pubsub 0 1mb 1000", "normal"),
        ("normal 0 0 0 pubsub 3mb 0 0", "pubsub"),
        ("normal 0 1mb 1000 pubsub 0 1mb 0", "pubsub"),
    ] {
        assert_eq!(set_limits(&mut admin, limits), "OK");
        admin.query("CONFIG RESETSTAT");
        let (mut normal, mut subscriber) = (fixture.raw(), fixture.connect());
        subscriber.query("SUBSCRIBE c");
        // Generate the reply with a script, because a stored value would be streamed instead of buffered.
        normal.send("EVAL \"return string.rep(string.rep('x', 4096), 4096)\" 0\r\n");
        normal.expect("$");
        for _ in 0..8 {
            admin.call(&["PUBLISH", "c", &value]).unwrap();
        }
        wait_for(limits, || admin.info_number(DISCONNECTIONS) == 1);
        for class in ["normal", "pubsub"] {
            let killed = admin.query(&format!("CLIENT KILL TYPE {class}"));
            assert_eq!(killed == "0", class == victim, "{limits}: {class}");
        }
    }
}

#[test]
fn lines_in_a_redis_conf_are_merged_and_rewritten() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("redis.conf").display().to_string();
    let text =
        "client-output-buffer-limit replica 1 2 3\nclient-output-buffer-limit pubsub 4 5 6\n";
    std::fs::write(&path, text).unwrap();
    let fixture = Fixture::new(&["--config", &path]);
    let mut client = fixture.connect();
    client.assert_reply("CONFIG GET pubsub-buffer-limit", "[pubsub-buffer-limit 4]");
    set_limits(&mut client, "normal 7m 0 0 pubsub 0 5 6");
    client.assert_ok("CONFIG REWRITE");
    for (flags, hard) in [(&[][..], 0), (&["--pubsub-buffer-limit", "9"], 9)] {
        let fixture = Fixture::new(&[&["--config", &path], flags].concat());
        let expected = format!(
            "[client-output-buffer-limit normal 7000000 0 0 slave 1 2 3 pubsub {hard} 5 6]"
        );
        assert_eq!(fixture.connect().query(GET_LIMITS), expected);
    }
}
