//! Scripts and functions: their permissions and limits, and the effect of misbehaving scripts on other clients.

use std::thread;

use trilith_tests::client::encode;
use trilith_tests::{Client, Reply};

use crate::connections::fixture::{Fixture, start, wait_for};
use crate::support::{ClientExt, TextExt, is_error, split_args};

/// A loop that exceeds the time limit for scripts on a connection's thread, so that the script is aborted and run again.
const SLOW_LOOP: &str = "for i = 1, 5e6 do end";

fn eval(client: &mut Client, body: &str) -> String {
    client.query_args(&["EVAL", body, "1", "k"])
}

#[test]
fn a_script_that_is_run_again_writes_and_publishes_once() {
    let fixture = Fixture::new(&["--script-time-limit", "0"]);
    let (mut client, mut subscriber) = (fixture.connect(), fixture.connect());
    subscriber.query("SUBSCRIBE c");
    let publish = "local heard = redis.call('publish', 'c', redis.call('incr', 'k'))";
    let reply = eval(&mut client, &format!("{publish} {SLOW_LOOP} return heard"));
    assert_eq!(reply, "1");
    assert!(eval(&mut client, &format!("{publish} error('own')")).contains("own"));
    let reply = eval(&mut client, &format!("{publish} return ('x'):rep(2^30)"));
    reply.assert_contains(&["script-memory-limit"]);
    client.assert_reply("GET k", "2");
    client.assert_reply("PUBLISH c end", "1");
    for message in ["1", "2", "end"] {
        assert_eq!(subscriber.receive_text(), format!("[message c {message}]"));
    }
}

#[test]
fn messages_and_values_share_the_memory_limit_of_a_script() {
    let fixture = Fixture::new(&["--script-memory-limit", "8mb"]);
    let mut client = fixture.connect();
    let publish = "local s = ('m'):rep(1e5) for _ = 1, 50 do redis.call('publish', 'c', s) end";
    let build = "return #('x'):rep(2.5e6)";
    assert_eq!(eval(&mut client, publish), "(nil)");
    assert_eq!(eval(&mut client, build), "2500000");
    assert!(eval(&mut client, &format!("{publish} {build}")).contains("script-memory-limit"));
}

#[test]
fn scripts_of_many_clients_lose_no_update() {
    let fixture = Fixture::new(&[]);
    let add = "redis.call('set', 'undeclared', (redis.call('get', 'undeclared') or 0) + 1)";
    thread::scope(|scope| {
        for _ in 0..4 {
            let mut client = fixture.connect();
            scope.spawn(move || {
                for _ in 0..100 {
                    let commands = [vec!["EVAL", add, "0"], vec!["INCR", "undeclared"]];
                    client.pipeline(&commands).unwrap();
                }
            });
        }
    });
    fixture.connect().assert_reply("GET undeclared", "800");
}

#[test]
fn a_script_in_a_transaction_runs_in_order_in_the_selected_database() {
    let fixture = Fixture::new(&[]);
    let mut client = fixture.connect();
    let script = r#"EVAL "local n = redis.call('incr', 'k') redis.call('select', 0) return redis.call('set', 'k', n * 10)" 0"#;
    let lines = [
        "MULTI", "SELECT 1", "SET k 1", script, "GET k", "EXEC", "SELECT 0", "GET k",
    ];
    assert_eq!(client.pipe(&lines, 8)[5..], ["[OK OK OK 2]", "OK", "20"]);
    assert!(eval(&mut client, "return redis.call('info')").contains("number_of_cached_scripts:2"));
}

#[test]
fn a_script_may_do_no_more_than_its_user_and_its_flags_allow() {
    let fixture = Fixture::new(&[]);
    let mut client = fixture.connect();
    client.assert_ok("ACL SETUSER u on nopass ~k +@all -del");
    client.assert_ok("AUTH u any");
    for (call, error) in [
        ("'del', 'k'", "can't run this command"),
        ("'get', 'other'", "can't access"),
        ("'sort', 'k', 'get', '*'", "can't access"),
        ("'publish', 'c', 'm'", "can't publish"),
        ("'acl', 'setuser', 'u', '~*'", "not allowed from script"),
        ("'eval', 'return 1', 0", "not allowed from script"),
        ("'set', 'k', 'v'", "read-only scripts"),
    ] {
        let script = format!("#!lua flags=no-writes\nreturn redis.call({call})");
        let reply = eval(&mut client, &script);
        assert!(reply.contains(error), "{call}: {reply}");
    }
    assert!(client.query("ACL LOG").contains("context lua object other"));
    let script = "return {redis.acl_check_cmd('del'), redis.acl_check_cmd('publish')}";
    assert_eq!(eval(&mut client, script), "[(nil) 1]");
}

#[test]
fn hostile_scripts_get_an_error_while_another_client_is_served() {
    let limits = split_args("--script-time-limit 300 --script-memory-limit 32mb");
    let fixture = Fixture::new(&limits);
    let (mut client, mut other) = (fixture.connect(), fixture.connect());
    let nested = format!("return {}1{}", "(".repeat(50_000), ")".repeat(50_000));
    let hostile = thread::spawn(move || {
        for body in [
            "while true do end",
            "while true do pcall(function() while true do redis.call('set', 'n', 0) end end) end",
            "while true do redis.call('publish', 'c', 'm') redis.log(3, 'flood') end",
            "return string.rep('x', 2^30)",
            "local t = {} while true do t[#t + 1] = {} end",
            "local function f() return 1 + f() end return f()",
            "local function f() return string.gsub('a', 'a', f) end return f()",
            "return string.find(string.rep('a', 5000), string.rep('a-', 20) .. 'b')",
            "return loadstring(string.dump(function() end))()",
            "\x1bLua\x51\0\x01\x04\x08\x04\x08\0",
            "return unpack({}, 0, 2^31 - 1)",
            &nested,
        ] {
            let reply = client.call(&["EVAL", body, "0"]).unwrap();
            assert!(is_error(&reply), "{body}: {reply:?}");
        }
    });
    for count in (1..).take_while(|_| !hostile.is_finished()) {
        assert_eq!(other.execute("INCR n"), Reply::Integer(count));
        assert_eq!(eval(&mut other, "return 1"), "1");
    }
    hostile.join().unwrap();
}

#[test]
fn an_endless_script_blocks_no_writes_and_can_be_killed_after_writing() {
    let limits = split_args("--script-time-limit 0 --busy-reply-threshold 600000");
    let fixture = Fixture::new(&limits);
    let (mut client, mut other) = (fixture.connect(), fixture.connect());
    let script = "redis.call('set', 'k', 'script') while true do end";
    client.send(&encode(&["EVAL", script, "0"])).unwrap();
    wait_for("the script runs", || {
        other.query("FUNCTION KILL").starts_with("BUSY")
    });
    other.assert_reply("INCR k", "1");
    other.assert_ok("CONFIG SET lua-time-limit 1");
    wait_for("the node is busy", || {
        other.query("PING").starts_with("BUSY")
    });
    other.assert_ok("SCRIPT KILL");
    assert!(client.receive_text().contains("killed by user"));
    other.assert_reply("GET k", "1");
}

#[test]
fn functions_survive_a_crash_and_a_dump_and_restore() {
    let fixture = Fixture::new(&[]);
    let code = "#!lua name=counters\nredis.register_function('add', function(keys) return redis.call('incr', keys[1]) end)";
    let mut client = fixture.connect();
    assert_eq!(client.query_args(&["FUNCTION", "LOAD", code]), "counters");
    client.assert_reply("FCALL add 1 k", "1");
    fixture.server.kill().unwrap();
    let server = start(fixture.directory.path(), &[]);
    let mut client = server.connect().unwrap();
    let Reply::Bulk(dump) = client.execute("FUNCTION DUMP") else {
        panic!("no dump");
    };
    client.assert_ok("FUNCTION DELETE counters");
    client.assert_reply("FCALL add 1 k", "ERR Function not found");
    let restore = [&b"FUNCTION"[..], b"RESTORE", &dump];
    assert_eq!(client.call(&restore).unwrap(), Reply::ok());
    client.assert_reply("FCALL ADD 1 k", "2");
}
