//! Scripts, functions and WATCH through each kind of node: the key's leader, a follower, and a node without a replica.

use super::*;
use crate::support::ClientExt;
use trilith_tests::Client;

const LIBRARY: &str = "#!lua name=counters
redis.register_function('add', function(keys)
    local sum = (redis.call('get', keys[1]) or 0) + 1
    redis.call('set', keys[1], sum)
    return sum
end)";

fn call(client: &mut Client, args: &[&str]) -> Reply {
    client.call(args).unwrap()
}

/// Pipelines command lines and returns the last reply.
fn last_reply(client: &mut Client, lines: &[&str]) -> Reply {
    let mut replies = client.pipeline_lines(&lines.join("; ")).unwrap();
    replies.pop().unwrap()
}

fn expect_error(reply: Reply) -> String {
    match reply {
        Reply::Error(text) => text,
        other => panic!("{other:?}"),
    }
}

#[test]
fn scripts_functions_and_watches_work_at_every_node() {
    let options = ClusterOptions::default().quorum(2, 2, 1);
    let cluster = TempCluster::start(options.concurrent_moves(64));
    let connect = |node: usize| cluster.connect(node % 3).unwrap();
    let loaded = call(&mut connect(1), &["FUNCTION", "LOAD", LIBRARY]);
    assert_eq!(loaded, Reply::bulk("counters"));
    let rules = "ACL SETUSER limited on >secret +@all ~{k}mine";
    assert_eq!(last_reply(&mut connect(1), &[rules]), Reply::ok());
    for node in 0..3 {
        let sum = call(&mut connect(node), &["FCALL", "add", "1", "counter"]);
        assert_eq!(sum, Reply::Integer(node as i64 + 1));
        scripts_and_libraries_reach_the_leader(&mut connect(node), node);
        scripts_run_as_the_calling_user(&mut connect(node), node);
        messages_are_published_once(&mut connect(node), &mut connect(node + 1));
        another_node_kills_a_script(&mut connect(node), &mut connect(node + 1));
        watch_detects_an_aba_change(&mut connect(node), &mut connect(node + 1));
    }
}

fn scripts_and_libraries_reach_the_leader(client: &mut Client, node: usize) {
    let long = format!(
        "local r = {node} for _ = 1, 100 do r = {{r}} end return r --{}",
        "-".repeat(5_000)
    );
    let nested = (0..100).fold(Reply::Integer(node as i64), |inner, _| {
        Reply::Array(vec![inner])
    });
    for _ in 0..2 {
        assert_eq!(call(client, &["EVAL", &long, "1", "k"]), nested);
    }
    let name = format!("staged{node}");
    let library =
        format!("#!lua name={name}\nredis.register_function('{name}', function() return 7 end)");
    call(client, &["MULTI"]);
    call(client, &["FUNCTION", "LOAD", &library]);
    let reply = last_reply(client, &[&format!("FCALL {name} 1 k"), "EXEC"]);
    let expected = vec![Reply::bulk(&name), Reply::Integer(7)];
    assert_eq!(reply, Reply::Array(expected));
}

fn scripts_run_as_the_calling_user(client: &mut Client, node: usize) {
    let select = format!("SELECT {}", node + 1);
    last_reply(client, &[&select, "AUTH limited secret"]);
    let mut increment = |key| {
        let script = "return redis.call('INCR', ARGV[1])";
        call(client, &["EVAL", script, "1", "{k}mine", key])
    };
    assert_eq!(increment("{k}mine"), Reply::Integer(1));
    assert!(expect_error(increment("{k}theirs")).contains("can't access"));
    let Reply::Array(denials) = call(client, &["ACL", "LOG"]) else {
        panic!("ACL LOG is not an array");
    };
    assert_eq!(denials.len(), 1);
}

fn messages_are_published_once(client: &mut Client, subscriber: &mut Client) {
    call(subscriber, &["SUBSCRIBE", "news"]);
    // The script is slow, so it runs twice.
    let script = "redis.call('PUBLISH', 'news', ARGV[1]) for _ = 1, 3e6 do end return 1";
    for message in ["first", "second"] {
        call(client, &["EVAL", script, "1", "k", message]);
        let expected = ["message", "news", message].map(Reply::bulk);
        assert_eq!(subscriber.receive().unwrap(), Reply::Array(expected.into()));
    }
}

fn another_node_kills_a_script(client: &mut Client, killer: &mut Client) {
    last_reply(client, &["CONFIG SET script-time-limit 0 lua-time-limit 0"]);
    let endless = "redis.call('SET', KEYS[1], 1) while true do end";
    let request = trilith_tests::client::encode(&["EVAL", endless, "1", "unwritten"]);
    client.send(&request).unwrap();
    client.set_timeout(Duration::from_millis(100)).unwrap();
    let reply = poll_for("the end of the script", TIMEOUT, || {
        call(killer, &["SCRIPT", "KILL"]);
        client.receive().ok()
    });
    assert!(expect_error(reply.unwrap()).contains("killed"));
    assert_eq!(call(killer, &["GET", "unwritten"]), Reply::Nil);
}

fn watch_detects_an_aba_change(client: &mut Client, other: &mut Client) {
    assert_eq!(last_reply(client, &["SET w 1", "WATCH w"]), Reply::ok());
    last_reply(other, &["SET w 2", "SET w 1"]);
    assert_eq!(last_reply(client, &["MULTI", "INCR w", "EXEC"]), Reply::Nil);
    // A change of leader aborts a transaction too.
    wait_until("a transaction that commits", TIMEOUT, || {
        let reply = last_reply(client, &["WATCH w", "MULTI", "INCR w", "EXEC"]);
        reply == Reply::Array(vec![Reply::Integer(2)])
    });
}
