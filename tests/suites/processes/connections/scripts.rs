//! Scripts and functions: their permissions and limits, and the effect of misbehaving scripts on other clients.

use std::thread;

use trilith_tests::client::encode;
use trilith_tests::{Client, Reply};

use crate::connections::fixture::{
    Fixture, assert_replies, pipe, query, query_reply, receive_text, render, start, wait_for,
};

/// A loop that runs too long for a serving thread, so that the script is run a second time.
const SLOW_LOOP: &str = "for i = 1, 5e6 do end";

fn eval(client: &mut Client, body: &str) -> String {
    render(client.call(&["EVAL", body, "1", "k"]).unwrap())
}

#[test]
fn a_script_that_is_run_again_writes_and_publishes_once() {
    let fixture = Fixture::new(&["--script-time-limit", "0"]);
    let (mut client, mut subscriber) = (fixture.connect(), fixture.connect());
    query(&mut subscriber, "SUBSCRIBE c");
    let publish = "local heard = redis.call('publish', 'c', redis.call('incr', 'k'))";
    assert_eq!(
        eval(&mut client, &format!("{publish} {SLOW_LOOP} return heard")),
        "1"
    );
    assert!(eval(&mut client, &format!("{publish} error('own')")).contains("own"));
    assert!(
        eval(&mut client, &format!("{publish} return ('x'):rep(2^30)"))
            .contains("script-memory-limit")
    );
    assert_replies(&mut client, &[("GET k", "2"), ("PUBLISH c end", "1")]);
    for message in ["1", "2", "end"] {
        assert_eq!(
            receive_text(&mut subscriber),
            format!("[message c {message}]")
        );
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
                    client
                        .pipeline(&[vec!["EVAL", add, "0"], vec!["INCR", "undeclared"]])
                        .unwrap();
                }
            });
        }
    });
    assert_eq!(query(&mut fixture.connect(), "GET undeclared"), "800");
}

#[test]
fn a_script_in_a_transaction_runs_in_order_in_the_selected_database() {
    let fixture = Fixture::new(&[]);
    let mut client = fixture.connect();
    let script = r#"EVAL "local n = redis.call('incr', 'k') redis.call('select', 0) return redis.call('set', 'k', n * 10)" 0"#;
    let lines = [
        "MULTI", "SELECT 1", "SET k 1", script, "GET k", "EXEC", "SELECT 0", "GET k",
    ];
    assert_eq!(
        pipe(&mut client, &lines, 8)[5..],
        ["[OK OK OK 2]", "OK", "20"]
    );
    assert!(eval(&mut client, "return redis.call('info')").contains("number_of_cached_scripts:2"));
}

#[test]
fn a_script_may_do_no_more_than_its_user_and_its_flags_allow() {
    let fixture = Fixture::new(&[]);
    let mut client = fixture.connect();
    assert_replies(
        &mut client,
        &[
            ("ACL SETUSER u on nopass ~k +@all -del", "OK"),
            ("AUTH u any", "OK"),
        ],
    );
    for (call, error) in [
        ("'del', 'k'", "can't run this command"),
        ("'get', 'other'", "can't access"),
        ("'sort', 'k', 'get', '*'", "can't access"),
        ("'publish', 'c', 'm'", "can't publish"),
        ("'acl', 'setuser', 'u', '~*'", "not allowed from script"),
        ("'eval', 'return 1', 0", "not allowed from script"),
        ("'set', 'k', 'v'", "read-only scripts"),
    ] {
        let reply = eval(
            &mut client,
            &format!("#!lua flags=no-writes\nreturn redis.call({call})"),
        );
        assert!(reply.contains(error), "{call}: {reply}");
    }
    assert!(query(&mut client, "ACL LOG").contains("context lua object other"));
    assert_eq!(
        eval(
            &mut client,
            "return {redis.acl_check_cmd('del'), redis.acl_check_cmd('publish')}"
        ),
        "[(nil) 1]"
    );
}

#[test]
fn hostile_scripts_get_an_error_while_another_client_is_served() {
    let fixture = Fixture::new(&[
        "--script-time-limit",
        "300",
        "--script-memory-limit",
        "32mb",
    ]);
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
            assert!(matches!(reply, Reply::Error(_)), "{body}: {reply:?}");
        }
    });
    for count in (1..).take_while(|_| !hostile.is_finished()) {
        assert_eq!(query_reply(&mut other, "INCR n"), Reply::Integer(count));
        assert_eq!(eval(&mut other, "return 1"), "1");
    }
    hostile.join().unwrap();
}

#[test]
fn an_endless_script_blocks_no_writes_and_can_be_killed_after_writing() {
    let fixture = Fixture::new(&[
        "--script-time-limit",
        "0",
        "--busy-reply-threshold",
        "600000",
    ]);
    let (mut client, mut other) = (fixture.connect(), fixture.connect());
    client
        .send(&encode(&[
            "EVAL",
            "redis.call('set', 'k', 'script') while true do end",
            "0",
        ]))
        .unwrap();
    wait_for("the script runs", || {
        query(&mut other, "FUNCTION KILL").starts_with("BUSY")
    });
    assert_replies(
        &mut other,
        &[("INCR k", "1"), ("CONFIG SET lua-time-limit 1", "OK")],
    );
    wait_for("the node is busy", || {
        query(&mut other, "PING").starts_with("BUSY")
    });
    assert_eq!(query(&mut other, "SCRIPT KILL"), "OK");
    assert!(receive_text(&mut client).contains("killed by user"));
    assert_eq!(query(&mut other, "GET k"), "1");
}

#[test]
fn functions_survive_a_crash_and_a_dump_and_restore() {
    let fixture = Fixture::new(&[]);
    let code = "#!lua name=counters\nredis.register_function('add', function(keys) return redis.call('incr', keys[1]) end)";
    let mut client = fixture.connect();
    assert_eq!(
        render(client.call(&["FUNCTION", "LOAD", code]).unwrap()),
        "counters"
    );
    assert_eq!(query(&mut client, "FCALL add 1 k"), "1");
    fixture.server.kill().unwrap();
    let server = start(fixture.directory.path(), &[]);
    let mut client = server.connect().unwrap();
    let Reply::Bulk(dump) = query_reply(&mut client, "FUNCTION DUMP") else {
        panic!("no dump");
    };
    assert_replies(
        &mut client,
        &[
            ("FUNCTION DELETE counters", "OK"),
            ("FCALL add 1 k", "ERR Function not found"),
        ],
    );
    assert_eq!(
        client.call(&[&b"FUNCTION"[..], b"RESTORE", &dump]).unwrap(),
        Reply::ok()
    );
    assert_eq!(query(&mut client, "FCALL ADD 1 k"), "2");
}
