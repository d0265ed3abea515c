//! CLIENT TRACKING: a caching client is notified when a key that it has read changes.

use std::time::Duration;

use trilith_tests::{Client, ClusterOptions, RedisServer, redis};

use super::fixture::{Fixture, start_cluster, wait_for};
use crate::support::{ClientExt, RawClient, TextExt};

/// The RESP3 invalidation message for these keys.
fn invalidation(keys: &[&str]) -> String {
    let bulk = |key: &&str| format!("${}\r\n{key}\r\n", key.len());
    let bulks = String::from_iter(keys.iter().map(bulk));
    format!(">2\r\n$10\r\ninvalidate\r\n*{}\r\n{bulks}", keys.len())
}

const INVALIDATE_ALL: &str = ">2\r\n$10\r\ninvalidate\r\n_\r\n";

/// Asserts that no message is pending: the next data received is the reply to PING.
#[track_caller]
fn expect_no_message(client: &mut RawClient) {
    client.send("PING\r\n");
    client.expect("+PONG\r\n");
}

#[test]
fn a_tracked_key_is_invalidated_once() {
    let fixture = Fixture::new(&[]);
    let (mut reader, mut writer) = (fixture.raw_resp3(), fixture.connect());
    reader.send("CLIENT TRACKING ON\r\nGET a\r\nMGET b c\r\nSET d v\r\n");
    reader.expect("+OK\r\n_\r\n*2\r\n_\r\n_\r\n+OK\r\n");
    writer.query("SET d w");
    for (line, key) in [
        ("SET a 1", "a"),
        ("EXPIRE b 0", ""),
        ("INCR b", "b"),
        ("APPEND c x", "c"),
    ] {
        writer.query(line);
        if !key.is_empty() {
            reader.expect(&invalidation(&[key]));
        }
        // No second invalidation, because the key has not been read since.
        writer.query(line);
    }
    expect_no_message(&mut reader);
    // Reads in a transaction are tracked too, and the client's own writes invalidate keys.
    reader.send("MULTI\r\nGET a\r\nEXEC\r\nDEL a\r\n");
    reader.expect("+OK\r\n+QUEUED\r\n*1\r\n$1\r\n1\r\n:1\r\n");
    reader.expect(&invalidation(&["a"]));
    reader.send("SET a 1 PX 30\r\nGET a\r\n");
    reader.expect("+OK\r\n$1\r\n1\r\n");
    reader.expect(&invalidation(&["a"]));
    reader.send("GET b\r\nCLIENT TRACKING OFF\r\n");
    reader.expect("$1\r\n2\r\n+OK\r\n");
    writer.query("SET b 1");
    expect_no_message(&mut reader);
    let stats = writer.query("INFO stats");
    stats.assert_contains(&["tracking_total_keys:0\r\n"]);
}

#[test]
fn every_flush_sends_every_tracking_client_one_null() {
    for mode in ["cluster", "standalone"] {
        let fixture = Fixture::new(&["--mode", mode]);
        let (mut reader, mut broadcast, mut writer) =
            (fixture.raw_resp3(), fixture.raw_resp3(), fixture.connect());
        writer.query("MSET a 1 b 2");
        broadcast.send("CLIENT TRACKING ON BCAST\r\n");
        broadcast.expect("+OK\r\n");
        reader.send("CLIENT TRACKING ON\r\nGET a\r\n");
        reader.expect("+OK\r\n$1\r\n1\r\n");
        for flush in [
            &["FLUSHALL"][..],
            &["FLUSHDB"],
            &["MULTI", "FLUSHALL", "EXEC"],
            &["EVAL redis.call([[flushdb]]) 0"],
        ] {
            writer.pipe(flush, flush.len());
            for client in [&mut reader, &mut broadcast] {
                client.expect(INVALIDATE_ALL);
                expect_no_message(client);
            }
        }
        assert_eq!(writer.info_number("tracking_total_keys"), 0);
    }
}

/// Scripts read keys that they have not declared. `writer` may be connected to another node.
fn check_script_reads(mut reader: RawClient, writer: &mut Client) {
    let get = |key: &str| format!("EVAL \"redis.call('get','{key}') return 1\" 1 declared\r\n");
    let [a, b] = ["a", "b"].map(get);
    reader.send(format!("CLIENT TRACKING ON\r\n{a}MULTI\r\n{b}EXEC\r\n"));
    reader.expect("+OK\r\n:1\r\n+OK\r\n+QUEUED\r\n*1\r\n:1\r\n");
    writer.query("MSET declared 1 a 1 b 1");
    reader.expect(&(invalidation(&["a"]) + &invalidation(&["b"])));

    reader.send("CLIENT TRACKING OFF\r\nCLIENT TRACKING ON OPTIN\r\n");
    let [c, d, e] = ["c", "d", "e"].map(get);
    reader.send(format!("{c}CLIENT CACHING YES\r\n{d}{e}"));
    reader.expect("+OK\r\n+OK\r\n:1\r\n+OK\r\n:1\r\n:1\r\n");
    writer.query("MSET c 1 e 1 d 1");
    reader.expect(&invalidation(&["d"]));

    // The script's write happens before the key is registered for tracking, and must still invalidate it.
    reader.send("CLIENT TRACKING OFF\r\nCLIENT TRACKING ON\r\n");
    reader.send("EVAL \"redis.call('get','f') redis.call('set','f',1) return 1\" 0\r\n");
    reader.expect(&format!("+OK\r\n+OK\r\n:1\r\n{}", invalidation(&["f"])));

    reader.send(
        "EVAL \"for i=1,40 do redis.call('get',string.rep('k',30000)..i) end return 1\" 0\r\n",
    );
    reader.expect(&format!(":1\r\n{INVALIDATE_ALL}"));
    expect_no_message(&mut reader);
}

#[test]
fn the_keys_that_a_script_reads_are_tracked() {
    let fixture = Fixture::new(&["--mode", "standalone"]);
    check_script_reads(fixture.raw_resp3(), &mut fixture.connect());
}

#[test]
fn the_keys_that_a_script_reads_are_tracked_on_every_node() {
    let cluster = start_cluster(ClusterOptions::default(), &["--mode", "standalone"]);
    cluster.await_converged(Duration::from_secs(60)).unwrap();
    for node in 0..3 {
        let reader = RawClient::resp3(cluster.address(node));
        check_script_reads(reader, &mut cluster.connect((node + 1) % 3).unwrap());
        // Wait until the next reader's node has applied these writes, or they would cause extra invalidations later.
        cluster.connect((node + 1) % 3).unwrap().query("DBSIZE");
    }
}

#[test]
fn bcast_optin_and_optout_select_the_tracked_keys() {
    let fixture = Fixture::new(&[]);
    let (mut reader, mut writer) = (fixture.raw_resp3(), fixture.connect());
    reader.send("CLIENT TRACKING ON BCAST PREFIX user: PREFIX group:\r\n");
    reader.expect("+OK\r\n");
    for line in [
        "SET other 1",
        "SET user:1 1",
        "SET user:1 2",
        "DEL group:2",
        "SET group:2 1",
    ] {
        writer.query(line);
    }
    for key in ["user:1", "user:1", "group:2"] {
        reader.expect(&invalidation(&[key]));
    }
    reader.send("CLIENT TRACKING OFF\r\nCLIENT TRACKING ON OPTIN\r\nGET a\r\n");
    reader.expect("+OK\r\n+OK\r\n_\r\n");
    reader.send("CLIENT CACHING YES\r\nGET b\r\nGET c\r\n");
    reader.expect("+OK\r\n_\r\n_\r\n");
    writer.query("MSET a 1 b 1 c 1");
    reader.expect(&invalidation(&["b"]));
    reader.send("CLIENT TRACKING OFF\r\nCLIENT TRACKING ON OPTOUT\r\nCLIENT CACHING NO\r\n");
    reader.expect("+OK\r\n+OK\r\n+OK\r\n");
    reader.send("MULTI\r\nGET a\r\nGET b\r\nEXEC\r\nGET c\r\n");
    reader.expect("+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n$1\r\n1\r\n$1\r\n1\r\n$1\r\n1\r\n");
    writer.query("MSET a 2 b 2 c 2");
    reader.expect(&invalidation(&["c"]));
    expect_no_message(&mut reader);
}

#[test]
fn invalidations_can_be_redirected_in_resp2() {
    let fixture = Fixture::new(&[]);
    let (mut listener, mut reader) = (fixture.connect(), fixture.raw());
    let mut writer = fixture.connect();
    let id = listener.query("CLIENT ID");
    listener.query("SUBSCRIBE __redis__:invalidate");
    reader.send(format!(
        "CLIENT TRACKING ON REDIRECT {id}\r\nGET a\r\nGET b\r\n"
    ));
    reader.expect("+OK\r\n$-1\r\n$-1\r\n");
    let client_list = writer.query("CLIENT LIST");
    client_list.assert_contains(&[&format!(" redir={id} "), " flags=t "]);
    writer.query("SET a 1");
    let message = listener.receive_text();
    assert_eq!(message, "[message __redis__:invalidate [a]]");
    expect_no_message(&mut reader);
    // Once the redirect target has disconnected, the tracking client is notified, provided that it uses RESP3.
    drop(listener);
    wait_for("the end of a connection", || {
        !writer.query("CLIENT LIST").contains("sub=1")
    });
    reader.switch_to_resp3();
    writer.query("SET b 1");
    reader.expect(&format!(">2\r\n$21\r\ntracking-redir-broken\r\n:{id}\r\n"));
}

#[test]
fn replies_to_tracking_commands_match_redis() {
    if redis::version().is_none() {
        return;
    }
    let fixture = Fixture::new(&[]);
    let directory = tempfile::tempdir().unwrap();
    let redis = RedisServer::start(directory.path(), &["--appendonly", "no"]).unwrap();
    let (mut client, mut oracle) = (fixture.connect(), redis.connect().unwrap());
    for line in [
        "CLIENT TRACKINGINFO",
        "CLIENT GETREDIR",
        "CLIENT CACHING YES",
        "CLIENT TRACKING MAYBE",
        "CLIENT TRACKING ON SOMETHING",
        "CLIENT TRACKING ON REDIRECT 123456",
        "CLIENT TRACKING ON REDIRECT x",
        "CLIENT TRACKING ON PREFIX a",
        "CLIENT TRACKING ON BCAST OPTIN",
        "CLIENT TRACKING ON OPTIN OPTOUT",
        "CLIENT TRACKING ON BCAST PREFIX a PREFIX ab",
        "CLIENT TRACKING ON OPTIN NOLOOP",
        "CLIENT TRACKINGINFO",
        "CLIENT GETREDIR",
        "CLIENT CACHING NO",
        "CLIENT CACHING MAYBE",
        "CLIENT CACHING YES",
        "CLIENT TRACKINGINFO",
        "CLIENT TRACKING ON OPTOUT",
        "CLIENT TRACKING ON BCAST",
        "CLIENT TRACKING OFF",
        "CLIENT TRACKING ON BCAST PREFIX a PREFIX b",
        "CLIENT TRACKING ON BCAST PREFIX bc",
        "CLIENT TRACKING ON BCAST PREFIX c",
        "CLIENT TRACKINGINFO",
        "CLIENT TRACKING OFF",
        "CLIENT TRACKING ON BCAST",
        "CLIENT TRACKINGINFO",
    ] {
        assert_eq!(client.query(line), oracle.query(line), "{line}");
    }
}

/// With three replicas, every node applies every write. With one, a node conservatively invalidates keys that it does not
/// store.
#[test]
fn writes_on_other_nodes_send_invalidations() {
    for replicas in [3, 1] {
        let majority = replicas / 2 + 1;
        let options = ClusterOptions::default().quorum(replicas, majority, majority);
        let cluster = start_cluster(options.concurrent_moves(32), &[]);
        cluster.await_converged(Duration::from_secs(60)).unwrap();
        let mut reader = RawClient::resp3(cluster.address(0));
        reader.send("CLIENT TRACKING ON\r\n");
        reader.expect("+OK\r\n");
        let mut writer = cluster.connect(1).unwrap();
        for number in 0..30 {
            let key = format!("k{number}");
            reader.send(format!("GET {key}\r\n"));
            reader.expect("_\r\n");
            writer.query(&format!("SET {key} v"));
            reader.expect(&invalidation(&[&key]));
        }
        expect_no_message(&mut reader);
    }
}

#[test]
fn a_follower_without_a_leader_invalidates_what_it_tracks() {
    let mut cluster = start_cluster(ClusterOptions::default().concurrent_moves(64), &[]);
    let timeout = Duration::from_secs(60);
    cluster.await_converged(timeout).unwrap();
    let mut reader = RawClient::connect(cluster.address(0));
    reader.0.set_read_timeout(Some(timeout)).unwrap();
    reader.switch_to_resp3();
    reader.send("CLIENT TRACKING ON\r\nGET k\r\n");
    reader.expect("+OK\r\n_\r\n");
    // Without a leader, this node cannot know whether the key is changing elsewhere, so it must invalidate it.
    cluster.kill(1).unwrap();
    cluster.kill(2).unwrap();
    reader.expect(&invalidation(&["k"]));
}
