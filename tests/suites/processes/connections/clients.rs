//! The CLIENT command.

use std::time::{Duration, Instant};

use super::fixture::{Fixture, wait_for};
use crate::support::{ClientExt, TextExt};

#[test]
fn connections_are_listed_and_killed() {
    let fixture = Fixture::new(&[]);
    let (mut first, mut second) = (fixture.connect(), fixture.connect());
    first.assert_ok("CLIENT SETNAME one");
    second.assert_ok("CLIENT SETNAME two");
    second.assert_reply("GET k", "(nil)");
    let list = first.query("CLIENT LIST");
    list.assert_contains(&["name=one", "name=two", "cmd=get user=default"]);
    // The calling client's entry shows its current command, with the 26-byte request still in the query buffer.
    list.assert_contains(&["cmd=client|list user=default"]);
    list.assert_contains(&[" multi=-1 qbuf=26 qbuf-free="]);
    list.assert_lacks(&[" fd=-1 "]);
    let id = second.query("CLIENT ID");
    first.assert_reply(&format!("CLIENT KILL ID {id}"), "1");
    wait_for("the disconnection", || second.call(&["PING"]).is_err());
    first.assert_reply(&format!("CLIENT KILL ID {id}"), "0");
    first.assert_reply("CLIENT KILL 1.1.1.1:1", "ERR No such client");
    first.assert_reply("CLIENT KILL TYPE foo", "ERR Unknown client type 'foo'");
    // The calling client is skipped unless it passes SKIPME no, and then gets the reply before it is disconnected.
    first.assert_reply("CLIENT KILL TYPE normal", "0");
    first.assert_reply("CLIENT KILL TYPE normal SKIPME no", "1");
    assert!(first.call(&["PING"]).is_err());
}

/// Returns a numeric field from the CLIENT LIST line of the client called `name`.
fn client_field(list: &str, name: &str, field: &str) -> usize {
    let name = format!(" name={name} ");
    let line = list.lines().find(|line| line.contains(&name)).unwrap();
    let mut fields = line.split(' ').filter_map(|pair| pair.split_once('='));
    let (_, value) = fields.find(|(key, _)| *key == field).unwrap();
    value.parse().unwrap()
}

#[test]
fn client_list_reports_buffer_sizes() {
    const VALUE_BYTES: usize = 8 << 20;
    let fixture = Fixture::new(&[]);
    let mut client = fixture.connect();
    client.assert_ok("CLIENT SETNAME me");
    let list = client.query("CLIENT LIST");
    assert_eq!(client_field(&list, "me", "argv-mem"), "CLIENTLIST".len());
    assert!(client_field(&list, "me", "qbuf-free") > 1000, "{list}");
    assert!(client_field(&list, "me", "rbs") > 0, "{list}");
    assert_eq!(client_field(&list, "me", "rbp"), "+OK\r\n".len());
    assert_eq!(client_field(&list, "me", "obl"), 0);

    // One client sends half a request, and another does not read its replies.
    let (mut half, mut stuck) = (fixture.raw(), fixture.raw());
    half.send("CLIENT SETNAME half\r\n");
    half.expect("+OK\r\n");
    half.send("GET ");
    let value = vec![b'x'; VALUE_BYTES];
    // Use a hash field, whose reply is buffered whole. A long string value would be streamed.
    let set = [&b"HSET"[..], b"hash", b"long", &value];
    client.call(&set).unwrap();
    stuck.send("CLIENT SETNAME stuck\r\n");
    stuck.expect("+OK\r\n");
    stuck.send("HGET hash long\r\n".repeat(4));
    wait_for("the expected buffer sizes", || {
        let list = client.query("CLIENT LIST");
        let field_of = |name, field| client_field(&list, name, field);
        let pending = field_of("stuck", "obl");
        field_of("half", "qbuf") == 4
            && (1..=VALUE_BYTES).contains(&pending)
            && field_of("stuck", "rbp") >= VALUE_BYTES
            && field_of("stuck", "tot-mem") > pending
    });
}

#[test]
fn client_reply_suppresses_replies() {
    let fixture = Fixture::new(&[]);
    let mut raw = fixture.raw();
    raw.send("SET k v\r\nCLIENT REPLY SKIP\r\nGET k\r\nPING\r\n");
    raw.expect("+OK\r\n+PONG\r\n");
    // A subscription confirmation is a pushed message, not a reply.
    raw.send("CLIENT REPLY SKIP\r\nSUBSCRIBE c\r\nUNSUBSCRIBE c\r\n");
    raw.expect(
        "*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n*3\r\n$11\r\nunsubscribe\r\n$1\r\nc\r\n:0\r\n",
    );
    // ON cancels SKIP, and gets a reply.
    raw.send("CLIENT REPLY SKIP\r\nCLIENT REPLY ON\r\nPING\r\n");
    raw.expect("+OK\r\n+PONG\r\n");
    raw.send("CLIENT REPLY OFF\r\nPING\r\nSET k w\r\nGET k\r\nCLIENT REPLY ON\r\nGET k\r\n");
    raw.expect("+OK\r\n$1\r\nw\r\n");
}

#[test]
fn writes_wait_while_clients_are_paused() {
    let fixture = Fixture::new(&[]);
    let (mut admin, mut client) = (fixture.connect(), fixture.connect());
    admin.assert_ok("CLIENT PAUSE 300 WRITE");
    let start = Instant::now();
    client.assert_reply("GET k", "(nil)");
    assert!(start.elapsed() < Duration::from_millis(200));
    client.assert_ok("SET k v");
    assert!(start.elapsed() >= Duration::from_millis(250));
    admin.assert_ok("CLIENT PAUSE 60000");
    let waiting = std::thread::spawn(move || client.query("GET k"));
    std::thread::sleep(Duration::from_millis(100));
    assert!(!waiting.is_finished());
    admin.assert_ok("CLIENT UNPAUSE");
    assert_eq!(waiting.join().unwrap(), "v");
}

#[test]
fn idle_connections_are_closed_and_subscribers_are_not() {
    let fixture = Fixture::new(&["--timeout", "1"]);
    let (mut idle, mut subscriber) = (fixture.raw(), fixture.raw());
    idle.send("PING\r\n");
    idle.expect("+PONG\r\n");
    subscriber.send("SUBSCRIBE c\r\n");
    subscriber.expect("*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n");
    let start = Instant::now();
    assert_eq!(idle.read_to_end(), "");
    assert!(start.elapsed() < Duration::from_secs(6));
    let mut publisher = fixture.connect();
    publisher.assert_reply("PUBLISH c hi", "1");
    subscriber.expect("*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$2\r\nhi\r\n");
}
