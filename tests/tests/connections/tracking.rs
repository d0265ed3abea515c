//! CLIENT TRACKING: a client that keeps what it has read hears when it changes.

use std::net::TcpStream;
use std::time::Duration;

use trilith_tests::{Client, ClusterOptions, RedisServer, ServerOptions, redis};

use super::trial::{Raw, Trial, await_that, info_number, pipe, say};

/// What RESP3 has for "these keys have changed".
fn changed(keys: &[&str]) -> String {
    let keys = keys
        .iter()
        .map(|key| format!("${}\r\n{key}\r\n", key.len()));
    let keys: Vec<String> = keys.collect();
    let count = keys.len();
    format!(">2\r\n$10\r\ninvalidate\r\n*{count}\r\n{}", keys.concat())
}

const ALL_CHANGED: &str = ">2\r\n$10\r\ninvalidate\r\n_\r\n";

/// Nothing else has come: the reply to PING is next.
#[track_caller]
fn expect_silence(client: &mut Raw) {
    client.send("PING\r\n");
    client.expect("+PONG\r\n");
}

#[test]
fn a_change_of_what_was_read_is_told_once() {
    let trial = Trial::new(&[]);
    let (mut reader, mut writer) = (trial.raw_resp3(), trial.connect());
    reader.send("CLIENT TRACKING ON\r\nGET a\r\nMGET b c\r\nSET d v\r\n");
    reader.expect("+OK\r\n_\r\n*2\r\n_\r\n_\r\n+OK\r\n");
    say(&mut writer, "SET d w");
    for (line, key) in [
        ("SET a 1", "a"),
        ("EXPIRE b 0", ""),
        ("INCR b", "b"),
        ("APPEND c x", "c"),
    ] {
        say(&mut writer, line);
        if !key.is_empty() {
            reader.expect(&changed(&[key]));
        }
        // Not again, as it was not read since.
        say(&mut writer, line);
    }
    expect_silence(&mut reader);
    // In a transaction, and one's own changes, too.
    reader.send("MULTI\r\nGET a\r\nEXEC\r\nDEL a\r\n");
    reader.expect("+OK\r\n+QUEUED\r\n*1\r\n$1\r\n1\r\n:1\r\n");
    reader.expect(&changed(&["a"]));
    reader.send("SET a 1 PX 30\r\nGET a\r\n");
    reader.expect("+OK\r\n$1\r\n1\r\n");
    reader.expect(&changed(&["a"]));
    reader.send("GET b\r\nCLIENT TRACKING OFF\r\n");
    reader.expect("$1\r\n2\r\n+OK\r\n");
    say(&mut writer, "SET b 1");
    expect_silence(&mut reader);
    assert!(say(&mut writer, "INFO stats").contains("tracking_total_keys:0\r\n"));
}

#[test]
fn every_flush_sends_every_tracking_client_one_null() {
    for mode in ["cluster", "standalone"] {
        let trial = Trial::new(&["--mode", mode]);
        let (mut reader, mut all, mut writer) =
            (trial.raw_resp3(), trial.raw_resp3(), trial.connect());
        say(&mut writer, "MSET a 1 b 2");
        all.send("CLIENT TRACKING ON BCAST\r\n");
        all.expect("+OK\r\n");
        reader.send("CLIENT TRACKING ON\r\nGET a\r\n");
        reader.expect("+OK\r\n$1\r\n1\r\n");
        for flush in [
            &["FLUSHALL"][..],
            &["FLUSHDB"],
            &["MULTI", "FLUSHALL", "EXEC"],
            &["EVAL redis.call([[flushdb]]) 0"],
        ] {
            pipe(&mut writer, flush, flush.len());
            for client in [&mut reader, &mut all] {
                client.expect(ALL_CHANGED);
                expect_silence(client);
            }
        }
        assert_eq!(info_number(&mut writer, "tracking_total_keys"), 0);
    }
}

/// Scripts read keys that they have not declared. `writer` may be connected to another node.
fn check_reads_of_scripts(mut reader: Raw, writer: &mut Client) {
    let get = |key: &str| format!("EVAL \"redis.call('get','{key}') return 1\" 1 declared\r\n");
    reader.send(format!(
        "CLIENT TRACKING ON\r\n{}MULTI\r\n{}EXEC\r\n",
        get("a"),
        get("b")
    ));
    reader.expect("+OK\r\n:1\r\n+OK\r\n+QUEUED\r\n*1\r\n:1\r\n");
    say(writer, "MSET declared 1 a 1 b 1");
    reader.expect(&(changed(&["a"]) + &changed(&["b"])));

    reader.send("CLIENT TRACKING OFF\r\nCLIENT TRACKING ON OPTIN\r\n");
    reader.send(format!(
        "{}CLIENT CACHING YES\r\n{}{}",
        get("c"),
        get("d"),
        get("e")
    ));
    reader.expect("+OK\r\n+OK\r\n:1\r\n+OK\r\n:1\r\n:1\r\n");
    say(writer, "MSET c 1 e 1 d 1");
    reader.expect(&changed(&["d"]));

    // The write precedes the registration of the key.
    reader.send("CLIENT TRACKING OFF\r\nCLIENT TRACKING ON\r\n");
    reader.send("EVAL \"redis.call('get','f') redis.call('set','f',1) return 1\" 0\r\n");
    reader.expect(&format!("+OK\r\n+OK\r\n:1\r\n{}", changed(&["f"])));

    reader.send(
        "EVAL \"for i=1,40 do redis.call('get',string.rep('k',30000)..i) end return 1\" 0\r\n",
    );
    reader.expect(&format!(":1\r\n{ALL_CHANGED}"));
    expect_silence(&mut reader);
}

#[test]
fn the_keys_that_a_script_reads_are_tracked() {
    let trial = Trial::new(&["--mode", "standalone"]);
    check_reads_of_scripts(trial.raw_resp3(), &mut trial.connect());
}

#[test]
fn the_keys_that_a_script_reads_are_tracked_on_every_node() {
    let directory = tempfile::tempdir().unwrap();
    let server = ServerOptions::default().arguments(["--memory", "64mb", "--mode", "standalone"]);
    let cluster = ClusterOptions::default()
        .server(server)
        .start(directory.path())
        .unwrap();
    cluster.await_settled(Duration::from_secs(60)).unwrap();
    for node in 0..3 {
        let mut reader = Raw::connect(cluster.address(node));
        reader.speak_resp3();
        check_reads_of_scripts(reader, &mut cluster.connect((node + 1) % 3).unwrap());
        // The next reader's node must not apply these writes late, which would invalidate more keys.
        say(&mut cluster.connect((node + 1) % 3).unwrap(), "DBSIZE");
    }
}

#[test]
fn which_keys_are_told_of_can_be_chosen() {
    let trial = Trial::new(&[]);
    let (mut reader, mut writer) = (trial.raw_resp3(), trial.connect());
    reader.send("CLIENT TRACKING ON BCAST PREFIX user: PREFIX group:\r\n");
    reader.expect("+OK\r\n");
    for line in [
        "SET other 1",
        "SET user:1 1",
        "SET user:1 2",
        "DEL group:2",
        "SET group:2 1",
    ] {
        say(&mut writer, line);
    }
    for key in ["user:1", "user:1", "group:2"] {
        reader.expect(&changed(&[key]));
    }
    reader.send("CLIENT TRACKING OFF\r\nCLIENT TRACKING ON OPTIN\r\nGET a\r\n");
    reader.expect("+OK\r\n+OK\r\n_\r\n");
    reader.send("CLIENT CACHING YES\r\nGET b\r\nGET c\r\n");
    reader.expect("+OK\r\n_\r\n_\r\n");
    say(&mut writer, "MSET a 1 b 1 c 1");
    reader.expect(&changed(&["b"]));
    reader.send("CLIENT TRACKING OFF\r\nCLIENT TRACKING ON OPTOUT\r\nCLIENT CACHING NO\r\n");
    reader.expect("+OK\r\n+OK\r\n+OK\r\n");
    reader.send("MULTI\r\nGET a\r\nGET b\r\nEXEC\r\nGET c\r\n");
    reader.expect("+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n$1\r\n1\r\n$1\r\n1\r\n$1\r\n1\r\n");
    say(&mut writer, "MSET a 2 b 2 c 2");
    reader.expect(&changed(&["c"]));
    expect_silence(&mut reader);
}

#[test]
fn another_connection_may_hear_of_it_in_the_old_protocol() {
    let trial = Trial::new(&[]);
    let (mut listener, mut reader) = (trial.connect(), trial.raw());
    let mut writer = trial.connect();
    let id = say(&mut listener, "CLIENT ID");
    say(&mut listener, "SUBSCRIBE __redis__:invalidate");
    reader.send(format!(
        "CLIENT TRACKING ON REDIRECT {id}\r\nGET a\r\nGET b\r\n"
    ));
    reader.expect("+OK\r\n$-1\r\n$-1\r\n");
    let listed = say(&mut writer, "CLIENT LIST");
    assert!(
        listed.contains(&format!(" redir={id} ")) && listed.contains(" flags=t "),
        "{listed}"
    );
    say(&mut writer, "SET a 1");
    let told = super::trial::shown(listener.receive().unwrap());
    assert_eq!(told, "[message __redis__:invalidate [a]]");
    expect_silence(&mut reader);
    // Once that one is gone, the reading client hears that, if its protocol allows it.
    drop(listener);
    await_that("the end of a connection", || {
        !say(&mut writer, "CLIENT LIST").contains("sub=1")
    });
    reader.speak_resp3();
    say(&mut writer, "SET b 1");
    reader.expect(&format!(">2\r\n$21\r\ntracking-redir-broken\r\n:{id}\r\n"));
}

#[test]
fn what_is_said_of_tracking_is_what_redis_says() {
    if redis::version().is_none() {
        return;
    }
    let trial = Trial::new(&[]);
    let directory = tempfile::tempdir().unwrap();
    let redis = RedisServer::start(directory.path(), &["--appendonly", "no"]).unwrap();
    let (mut ours, mut theirs) = (trial.connect(), redis.connect().unwrap());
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
        assert_eq!(say(&mut ours, line), say(&mut theirs, line), "{line}");
    }
}

/// With three copies each node hears of every change; with one it says of what it has not that it may have changed.
#[test]
fn changes_at_other_nodes_are_told() {
    for copies in [3, 1] {
        let directory = tempfile::tempdir().unwrap();
        let server = ServerOptions::default().arguments(["--memory", "64mb"]);
        let options = ClusterOptions::default().server(server).moves_at_once(32);
        let majority = copies / 2 + 1;
        let options = options.quorum(copies, majority, majority);
        let cluster = options.start(directory.path()).unwrap();
        cluster.await_settled(Duration::from_secs(60)).unwrap();
        let stream = TcpStream::connect(cluster.address(0)).unwrap();
        stream
            .set_read_timeout(Some(Duration::from_secs(10)))
            .unwrap();
        let mut reader = Raw(stream);
        reader.speak_resp3();
        reader.send("CLIENT TRACKING ON\r\n");
        reader.expect("+OK\r\n");
        let mut writer = cluster.connect(1).unwrap();
        for number in 0..30 {
            let key = format!("k{number}");
            reader.send(format!("GET {key}\r\n"));
            reader.expect("_\r\n");
            say(&mut writer, &format!("SET {key} v"));
            reader.expect(&changed(&[&key]));
        }
        expect_silence(&mut reader);
    }
}

#[test]
fn a_follower_without_a_leader_invalidates_what_it_tracks() {
    let directory = tempfile::tempdir().unwrap();
    let server = ServerOptions::default().arguments(["--memory", "64mb"]);
    let options = ClusterOptions::default().server(server).moves_at_once(64);
    let mut cluster = options.start(directory.path()).unwrap();
    cluster.await_settled(Duration::from_secs(60)).unwrap();
    let stream = TcpStream::connect(cluster.address(0)).unwrap();
    stream
        .set_read_timeout(Some(Duration::from_secs(60)))
        .unwrap();
    let mut reader = Raw(stream);
    reader.speak_resp3();
    reader.send("CLIENT TRACKING ON\r\nGET k\r\n");
    reader.expect("+OK\r\n_\r\n");
    // For all that this node knows, the other two go on changing the key.
    cluster.kill(1).unwrap();
    cluster.kill(2).unwrap();
    reader.expect(&changed(&["k"]));
}
