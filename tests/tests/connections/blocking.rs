//! Connections that wait in blocking commands.

use std::time::Duration;

use trilith_tests::Client;

use crate::connections::trial::{Trial, await_that, converse, hear, pipe, say};

pub fn await_blocked(other: &mut Client, count: usize) {
    let line = format!("blocked_clients:{count}\r\n");
    await_that(&line, || say(other, "INFO clients").contains(&line));
}

/// The only blocked client, and its id.
fn blocked(trial: &Trial, line: &str) -> (Client, String) {
    let mut client = trial.connect();
    let id = pipe(&mut client, &["CLIENT ID", line], 1).remove(0);
    await_blocked(&mut trial.connect(), 1);
    (client, id)
}

#[test]
fn commands_before_a_wait_are_answered_and_those_behind_it_wait() {
    let trial = Trial::new(&[]);
    let (mut client, mut other) = (trial.connect(), trial.connect());
    assert_eq!(
        pipe(
            &mut client,
            &["SELECT 2", "INCR n", "BLPOP q 0", "INCR n"],
            2
        ),
        ["OK", "1"]
    );
    await_blocked(&mut other, 1);
    pipe(&mut client, &["INCR n"], 0);
    let list = say(&mut other, "CLIENT LIST");
    assert!(
        list.contains(" flags=b db=2 ") && list.contains(" cmd=blpop "),
        "{list}"
    );
    converse(
        &mut other,
        &[
            ("RPUSH q elsewhere", "1"),
            ("SELECT 2", "OK"),
            ("GET n", "1"),
            ("RPUSH q job", "1"),
        ],
    );
    for reply in ["[q job]", "2", "3"] {
        assert_eq!(hear(&mut client), reply);
    }
    assert_eq!(
        pipe(&mut client, &["MULTI", "BLPOP q 0", "EXEC"], 3)[2],
        "[(nil)]"
    );
}

#[test]
fn nothing_is_popped_for_a_client_that_has_hung_up_or_was_killed() {
    let trial = Trial::new(&[]);
    let mut other = trial.connect();
    drop(blocked(&trial, "BLPOP q 0"));
    await_blocked(&mut other, 0);
    let (mut killed, id) = blocked(&trial, "BLMOVE q taken LEFT LEFT 0");
    assert_eq!(say(&mut other, &format!("CLIENT KILL ID {id}")), "1");
    assert!(killed.receive().is_err());
    await_blocked(&mut other, 0);
    let (mut last, _) = blocked(&trial, "BRPOP q 0");
    assert_eq!(say(&mut other, "RPUSH q job"), "1");
    assert_eq!(hear(&mut last), "[q job]");
}

#[test]
fn a_client_is_unblocked_as_by_its_timeout_or_with_an_error() {
    let trial = Trial::new(&[]);
    let mut other = trial.connect();
    for (how, reply) in [
        ("TIMEOUT", "(nil)"),
        ("ERROR", "UNBLOCKED client unblocked via CLIENT UNBLOCK"),
    ] {
        let (mut client, id) = blocked(&trial, "BZPOPMIN z 0");
        let unblock = format!("CLIENT UNBLOCK {id} {how}");
        converse(&mut other, &[(&unblock, "1"), (&unblock, "0")]);
        assert_eq!(hear(&mut client), reply);
        assert_eq!(say(&mut client, "PING"), "PONG");
    }
}

#[test]
fn a_client_that_waits_is_neither_idle_nor_slow() {
    let trial = Trial::new(&["--timeout", "1", "--slowlog-log-slower-than", "3000000"]);
    let mut client = trial.connect();
    assert_eq!(
        pipe(&mut client, &["BLPOP q 3.2", "SLOWLOG LEN"], 2),
        ["(nil)", "0"]
    );
}

#[test]
fn a_client_that_waits_is_sent_its_messages() {
    let trial = Trial::new(&[]);
    let (mut client, mut other) = (trial.raw_resp3(), trial.connect());
    client.send("SUBSCRIBE c\r\nBLPOP q 0\r\n");
    client.expect(">3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n");
    await_blocked(&mut other, 1);
    assert_eq!(say(&mut other, "PUBLISH c m"), "1");
    client.expect(">3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\nm\r\n");
}

#[test]
fn a_client_that_waits_cannot_send_without_bound() {
    let trial = Trial::new(&["--client-query-buffer-limit", "1mb"]);
    let (mut client, _) = blocked(&trial, "BLPOP q 0");
    let _may_be_cut = client.send(&b"PING\r\n".repeat(400_000));
    await_blocked(&mut trial.connect(), 0);
    assert!(client.receive().is_err());
}

#[test]
fn a_client_that_waits_does_not_hold_up_a_shutdown() {
    let mut trial = Trial::new(&[]);
    let (mut client, _) = blocked(&trial, "XREAD BLOCK 0 STREAMS s $");
    trial.server.signal("TERM").unwrap();
    assert!(
        trial
            .server
            .await_exit(Duration::from_secs(60))
            .unwrap()
            .success()
    );
    assert!(!trial.server.output().contains("timed out draining"));
    assert!(client.receive().is_err());
}
