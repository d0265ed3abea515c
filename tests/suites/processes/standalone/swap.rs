//! SWAPDB, on a single node and through a follower.

use super::*;
use crate::support::cli;

/// Sends `; `-separated lines one at a time.
fn execute_all(client: &mut Client, lines: &str) -> Vec<Reply> {
    lines.split("; ").map(|line| client.execute(line)).collect()
}

/// Gives databases 0 and 5 each a large collection under the same key, and some distinct keys.
fn fill(client: &mut Client) {
    let elements = Vec::from_iter((0..3_000).map(|number| number.to_string())).join(" ");
    let five = format!("SELECT 5; SADD both {elements}; HSET hash f v; SET five 5");
    let zero = format!("SELECT 0; RPUSH both {elements}; SET zero 0 PXAT 99999999999999");
    execute_all(client, &format!("{five}; {zero}"));
}

fn assert_swapped(client: &mut Client) {
    let lines = "SELECT 0; DBSIZE; SCARD both; SISMEMBER both 1500; HLEN hash";
    let expected = [3, 3_000, 1, 1].map(Reply::Integer);
    assert_eq!(execute_all(client, lines)[1..], expected);
    let lines = "SELECT 5; DBSIZE; LPOS both 2999; PEXPIRETIME zero";
    let expected = [2, 2_999, 99_999_999_999_999].map(Reply::Integer);
    assert_eq!(execute_all(client, lines)[1..], expected);
}

#[test]
fn swapped_databases_keep_their_values_and_expiry_times_across_a_crash() {
    for nodes in [1, 3] {
        let mut cluster = start(nodes);
        let client = &mut cluster.connect(nodes - 1).unwrap();
        fill(client);
        client.assert_ok("SWAPDB 0 5");
        assert_swapped(client);
        cluster.kill_all().unwrap();
        cluster.restart_all().unwrap();
        assert_swapped(&mut cluster.connect(0).unwrap());
    }
}

#[test]
fn a_swap_sees_the_writes_of_its_transaction_or_script_and_is_archived() {
    let mut cluster = start(3);
    let client = &mut cluster.connect(2).unwrap();
    fill(client);
    let lines = "MULTI; SET new 1; SWAPDB 0 9; DBSIZE; EXEC";
    let replies = vec![Reply::ok(), Reply::ok(), Reply::Integer(0)];
    assert_eq!(execute_all(client, lines)[4], Reply::Array(replies));
    let script = "redis.call('SWAPDB', 9, 0) redis.call('SWAPDB', 0, 5) redis.call('SELECT', 5)
        return redis.call('DEL', 'new')";
    let deleted = client.call(&["EVAL", script, "0"]).unwrap();
    assert_eq!(deleted, Reply::Integer(1));
    assert_swapped(client);

    cluster.stop_all().unwrap();
    let restored = cluster.path().join("restored");
    cli::restore(&cluster.data_dir(2), &restored).succeeds();
    let server = ServerOptions::default().start(&restored).unwrap();
    assert_swapped(&mut server.connect().unwrap());
}

#[test]
fn a_swap_beyond_the_memory_limit_of_a_request_changes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let options = standalone().arguments(["--memory", "64mb"]);
    let server = options.start(directory.path()).unwrap();
    let client = &mut server.connect().unwrap();
    for number in 0..400 {
        client.execute(&format!("SETRANGE key{number} 100000 x"));
    }
    let rejected = client.execute("SWAPDB 0 1");
    assert!(
        matches!(&rejected, Reply::Error(text) if text.contains("nothing was written")),
        "{rejected:?}"
    );
    assert_eq!(client.execute("DBSIZE"), Reply::Integer(400));
}
