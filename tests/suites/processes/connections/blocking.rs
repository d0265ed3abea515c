//! Blocking commands.

use std::time::Duration;

use trilith_tests::Client;

use crate::connections::fixture::{Fixture, wait_for};
use crate::support::{ClientExt, TextExt};

pub fn await_blocked(other: &mut Client, count: usize) {
    let line = format!("blocked_clients:{count}\r\n");
    wait_for(&line, || other.query("INFO clients").contains(&line));
}

/// Connects a client and waits until `line` blocks it. Returns it with its ID. No other client may be blocked.
fn block_client(fixture: &Fixture, line: &str) -> (Client, String) {
    let mut client = fixture.connect();
    let id = client.pipe(&["CLIENT ID", line], 1).remove(0);
    await_blocked(&mut fixture.connect(), 1);
    (client, id)
}

#[test]
fn commands_before_a_blocking_command_get_replies_and_later_ones_wait() {
    let fixture = Fixture::new(&[]);
    let (mut client, mut other) = (fixture.connect(), fixture.connect());
    let lines = ["SELECT 2", "INCR n", "BLPOP q 0", "INCR n"];
    assert_eq!(client.pipe(&lines, 2), ["OK", "1"]);
    await_blocked(&mut other, 1);
    client.pipe(&["INCR n"], 0);
    let list = other.query("CLIENT LIST");
    list.assert_contains(&[" flags=b db=2 ", " cmd=blpop "]);
    other.assert_reply("RPUSH q elsewhere", "1");
    other.assert_ok("SELECT 2");
    other.assert_reply("GET n", "1");
    other.assert_reply("RPUSH q job", "1");
    for reply in ["[q job]", "2", "3"] {
        assert_eq!(client.receive_text(), reply);
    }
    let replies = client.pipe(&["MULTI", "BLPOP q 0", "EXEC"], 3);
    assert_eq!(replies[2], "[(nil)]");
}

#[test]
fn a_pipeline_of_pops_that_find_elements_gets_its_replies_together() {
    let fixture = Fixture::new(&[]);
    let mut client = fixture.connect();
    let before = client.info_number("total_writes_processed");
    let replies = client.pipe(&["LPUSH q job", "BRPOP q 0"].repeat(20), 40);
    assert_eq!(replies, ["1", "[q job]"].repeat(20));
    let writes = client.info_number("total_writes_processed") - before;
    assert!(writes < 10, "{writes} writes");
}

#[test]
fn a_pop_blocks_if_its_own_pipeline_has_taken_the_element() {
    let fixture = Fixture::new(&[]);
    let (mut client, mut other) = (fixture.connect(), fixture.connect());
    other.assert_reply("RPUSH q first", "1");
    assert_eq!(client.pipe(&["LPOP q", "BLPOP q 0", "PING"], 1), ["first"]);
    await_blocked(&mut other, 1);
    other.assert_reply("RPUSH q second", "1");
    assert_eq!(client.receive_text(), "[q second]");
    assert_eq!(client.receive_text(), "PONG");
}

#[test]
fn nothing_is_popped_for_a_disconnected_or_killed_client() {
    let fixture = Fixture::new(&[]);
    let mut other = fixture.connect();
    drop(block_client(&fixture, "BLPOP q 0"));
    await_blocked(&mut other, 0);
    let (mut killed, id) = block_client(&fixture, "BLMOVE q taken LEFT LEFT 0");
    other.assert_reply(&format!("CLIENT KILL ID {id}"), "1");
    assert!(killed.receive().is_err());
    await_blocked(&mut other, 0);
    let (mut last, _) = block_client(&fixture, "BRPOP q 0");
    other.assert_reply("RPUSH q job", "1");
    assert_eq!(last.receive_text(), "[q job]");
}

#[test]
fn a_client_is_unblocked_as_by_its_timeout_or_with_an_error() {
    let fixture = Fixture::new(&[]);
    let mut other = fixture.connect();
    for (mode, reply) in [
        ("TIMEOUT", "(nil)"),
        ("ERROR", "UNBLOCKED client unblocked via CLIENT UNBLOCK"),
    ] {
        let (mut client, id) = block_client(&fixture, "BZPOPMIN z 0");
        let unblock = format!("CLIENT UNBLOCK {id} {mode}");
        other.assert_reply(&unblock, "1");
        other.assert_reply(&unblock, "0");
        assert_eq!(client.receive_text(), reply);
        client.assert_reply("PING", "PONG");
    }
}

#[test]
fn blocked_time_counts_for_neither_the_idle_timeout_nor_the_slowlog() {
    let fixture = Fixture::new(&["--timeout", "1", "--slowlog-log-slower-than", "3000000"]);
    let mut client = fixture.connect();
    let replies = client.pipe(&["BLPOP q 3.2", "SLOWLOG LEN"], 2);
    assert_eq!(replies, ["(nil)", "0"]);
}

#[test]
fn a_blocked_client_receives_pubsub_messages() {
    let fixture = Fixture::new(&[]);
    let (mut client, mut other) = (fixture.raw_resp3(), fixture.connect());
    client.send("SUBSCRIBE c\r\nBLPOP q 0\r\n");
    client.expect(">3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n");
    await_blocked(&mut other, 1);
    other.assert_reply("PUBLISH c m", "1");
    client.expect(">3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\nm\r\n");
}

#[test]
fn the_query_buffer_limit_applies_to_a_blocked_client() {
    let fixture = Fixture::new(&["--client-query-buffer-limit", "1mb"]);
    let (mut client, _) = block_client(&fixture, "BLPOP q 0");
    let _may_fail = client.send(&b"PING\r\n".repeat(400_000));
    await_blocked(&mut fixture.connect(), 0);
    assert!(client.receive().is_err());
}

#[test]
fn a_blocked_client_does_not_delay_shutdown() {
    let mut fixture = Fixture::new(&[]);
    let (mut client, _) = block_client(&fixture, "XREAD BLOCK 0 STREAMS s $");
    fixture.server.signal("TERM").unwrap();
    let status = fixture.server.await_exit(Duration::from_secs(60));
    assert!(status.unwrap().success());
    assert!(!fixture.server.output().contains("timed out draining"));
    assert!(client.receive().is_err());
}
