//! CLIENT.

use std::time::{Duration, Instant};

use super::trial::{Trial, await_that, say};

#[test]
fn connections_are_listed_and_ended() {
    let trial = Trial::new(&[]);
    let (mut first, mut second) = (trial.connect(), trial.connect());
    assert_eq!(say(&mut first, "CLIENT SETNAME one"), "OK");
    assert_eq!(say(&mut second, "CLIENT SETNAME two"), "OK");
    assert_eq!(say(&mut second, "GET k"), "(nil)");
    let list = say(&mut first, "CLIENT LIST");
    assert!(
        list.contains("name=one") && list.contains("name=two"),
        "{list}"
    );
    assert!(list.contains("cmd=get user=default"), "{list}");
    // For the asking client, its progress: as long as the request of 26 bytes is being answered.
    assert!(list.contains("cmd=client|list user=default"), "{list}");
    assert!(list.contains(" multi=-1 qbuf=26 qbuf-free="), "{list}");
    assert!(!list.contains(" fd=-1 "), "{list}");
    let id = say(&mut second, "CLIENT ID");
    assert_eq!(say(&mut first, &format!("CLIENT KILL ID {id}")), "1");
    await_that("the end of the second", || second.call(&["PING"]).is_err());
    assert_eq!(say(&mut first, &format!("CLIENT KILL ID {id}")), "0");
    assert_eq!(
        say(&mut first, "CLIENT KILL 1.1.1.1:1"),
        "ERR No such client"
    );
    assert_eq!(
        say(&mut first, "CLIENT KILL TYPE foo"),
        "ERR Unknown client type 'foo'"
    );
    // The asking client is spared unless it says otherwise, and told before it ends.
    assert_eq!(say(&mut first, "CLIENT KILL TYPE normal"), "0");
    assert_eq!(say(&mut first, "CLIENT KILL TYPE normal SKIPME no"), "1");
    assert!(first.call(&["PING"]).is_err());
}

/// A field of CLIENT LIST's line about a connection of this name.
fn listed(list: &str, name: &str, field: &str) -> usize {
    let name = format!(" name={name} ");
    let line = list.lines().find(|line| line.contains(&name)).unwrap();
    let mut fields = line.split(' ').filter_map(|word| word.split_once('='));
    let (_, value) = fields.find(|(known, _)| *known == field).unwrap();
    value.parse().unwrap()
}

#[test]
fn what_buffers_hold_is_listed() {
    const VALUE_BYTES: usize = 8 << 20;
    let trial = Trial::new(&[]);
    let mut client = trial.connect();
    assert_eq!(say(&mut client, "CLIENT SETNAME me"), "OK");
    let list = say(&mut client, "CLIENT LIST");
    assert_eq!(listed(&list, "me", "argv-mem"), "CLIENTLIST".len());
    assert!(listed(&list, "me", "qbuf-free") > 1000, "{list}");
    assert!(listed(&list, "me", "rbs") > 0, "{list}");
    assert_eq!(listed(&list, "me", "rbp"), "+OK\r\n".len());
    assert_eq!(listed(&list, "me", "obl"), 0);

    // One that has sent half a request, and one that does not take its reply.
    let (mut half, mut stuck) = (trial.raw(), trial.raw());
    half.send("CLIENT SETNAME half\r\n");
    half.expect("+OK\r\n");
    half.send("GET ");
    let value = vec![b'x'; VALUE_BYTES];
    // A field is sent in one piece, whereas a long string is streamed.
    client
        .call(&[&b"HSET"[..], b"hash", b"long", &value])
        .unwrap();
    stuck.send("CLIENT SETNAME stuck\r\n");
    stuck.expect("+OK\r\n");
    stuck.send("HGET hash long\r\n".repeat(4));
    await_that("what they hold", || {
        let list = say(&mut client, "CLIENT LIST");
        let of = |name, field| listed(&list, name, field);
        let waits = of("stuck", "obl");
        of("half", "qbuf") == 4
            && (1..=VALUE_BYTES).contains(&waits)
            && of("stuck", "rbp") >= VALUE_BYTES
            && of("stuck", "tot-mem") > waits
    });
}

#[test]
fn replies_are_left_out_on_demand() {
    let trial = Trial::new(&[]);
    let mut raw = trial.raw();
    raw.send("SET k v\r\nCLIENT REPLY SKIP\r\nGET k\r\nPING\r\n");
    raw.expect("+OK\r\n+PONG\r\n");
    // What confirms a subscription is a message and no reply.
    raw.send("CLIENT REPLY SKIP\r\nSUBSCRIBE c\r\nUNSUBSCRIBE c\r\n");
    raw.expect(
        "*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n*3\r\n$11\r\nunsubscribe\r\n$1\r\nc\r\n:0\r\n",
    );
    // ON takes SKIP back, and is answered.
    raw.send("CLIENT REPLY SKIP\r\nCLIENT REPLY ON\r\nPING\r\n");
    raw.expect("+OK\r\n+PONG\r\n");
    raw.send("CLIENT REPLY OFF\r\nPING\r\nSET k w\r\nGET k\r\nCLIENT REPLY ON\r\nGET k\r\n");
    raw.expect("+OK\r\n$1\r\nw\r\n");
}

#[test]
fn writes_wait_while_clients_are_paused() {
    let trial = Trial::new(&[]);
    let (mut admin, mut client) = (trial.connect(), trial.connect());
    assert_eq!(say(&mut admin, "CLIENT PAUSE 300 WRITE"), "OK");
    let began = Instant::now();
    assert_eq!(say(&mut client, "GET k"), "(nil)");
    assert!(began.elapsed() < Duration::from_millis(200));
    assert_eq!(say(&mut client, "SET k v"), "OK");
    assert!(began.elapsed() >= Duration::from_millis(250));
    assert_eq!(say(&mut admin, "CLIENT PAUSE 60000"), "OK");
    let waiting = std::thread::spawn(move || say(&mut client, "GET k"));
    std::thread::sleep(Duration::from_millis(100));
    assert!(!waiting.is_finished());
    assert_eq!(say(&mut admin, "CLIENT UNPAUSE"), "OK");
    assert_eq!(waiting.join().unwrap(), "v");
}

#[test]
fn idle_connections_are_closed_and_subscribers_are_not() {
    let trial = Trial::new(&["--timeout", "1"]);
    let (mut idle, mut subscriber) = (trial.raw(), trial.raw());
    idle.send("PING\r\n");
    idle.expect("+PONG\r\n");
    subscriber.send("SUBSCRIBE c\r\n");
    subscriber.expect("*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n");
    let began = Instant::now();
    assert_eq!(idle.rest(), "");
    assert!(began.elapsed() < Duration::from_secs(6));
    let mut publisher = trial.connect();
    assert_eq!(say(&mut publisher, "PUBLISH c hi"), "1");
    subscriber.expect("*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$2\r\nhi\r\n");
}
