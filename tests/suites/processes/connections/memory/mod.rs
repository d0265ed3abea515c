//! No request makes a node greatly exceed its memory budget, or prevents it from restarting.

mod generator;

use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use trilith_redis::command::table::{Flag, Handler, Spec, TABLE};
use trilith_tests::client::encode;
use trilith_tests::process::peak_resident_bytes;
use trilith_tests::{Client, Reply, Server, ServerOptions};

use self::generator::{Request, key_of, requests};
use crate::support::{ClientExt, is_error, split_args};

const MIB: usize = 1 << 20;
const MEMORY_BYTES: usize = 16 * MIB;
/// The per-request memory quota for a budget of `MEMORY_BYTES`.
const QUOTA_BYTES: usize = 32 * MIB;
const STRING_BYTES: usize = 4 * MIB;
/// The maximum encoded size of a transaction.
const MAX_REQUEST_BYTES: usize = 2 * MIB;
const BASE_OVERHEAD_BYTES: usize = 48 * MIB;
/// The peak memory limit that docs/configuration.md#peak-memory documents.
const MAX_RESIDENT_BYTES: usize =
    BASE_OVERHEAD_BYTES + MEMORY_BYTES + 3 * QUOTA_BYTES + 6 * (STRING_BYTES + MAX_REQUEST_BYTES);

const ELEMENTS: usize = 1_500;
/// The maximum number of times that a transaction or script repeats its command.
const MAX_REPETITIONS: usize = 60;

/// Starts a node with a virtual memory limit, so that it aborts instead of exhausting the machine's memory.
fn start(directory: &Path) -> Server {
    let options = ServerOptions::default()
        .appendfsync("no")
        .arguments(["--memory", &MEMORY_BYTES.to_string(), "--threads", "1"])
        // With the default, the amount of freed memory that the allocator retains depends too much on the machine's speed.
        // With 0, page faults make these tests take over half as long again.
        .env("MIMALLOC_PURGE_DELAY", "5")
        .launcher(["sh", "-c", "ulimit -v 4194304; exec \"$@\"", "sh"]);
    options.start(&directory.join("store")).unwrap()
}

fn peak_bytes(server: &Server) -> usize {
    peak_resident_bytes(server.pid()).unwrap() as usize
}

#[track_caller]
fn assert_within_limit(server: &Server, after: &str) {
    let peak = peak_bytes(server);
    assert!(peak < MAX_RESIDENT_BYTES, "{peak} bytes after {after}");
}

/// Writes a large value of each type. Every collection also has one large element.
fn fill(client: &mut Client) {
    let big = "b".repeat(MIB / 2);
    let mut lines: Vec<String> = (1..=ELEMENTS)
        .flat_map(|n| {
            [
                format!("RPUSH {{m}}list {n}"),
                format!("SADD {{m}}set {n}"),
                format!("HSET {{m}}hash {n} {n}"),
                format!("ZADD {{m}}zset {n} {n}"),
                format!("XADD {{m}}stream 0-{n} field {n}"),
                format!("PFADD {{m}}sketch {n} -{n}"),
            ]
        })
        .collect();
    lines.extend([
        format!("RPUSH {{m}}list big {big}"),
        format!("SADD {{m}}set big {big}"),
        format!("HSET {{m}}hash big {big}"),
        format!("ZADD {{m}}zset 0 big 0 {big}"),
        format!("XADD {{m}}stream 1-1 big {big}"),
        "XGROUP CREATE {m}stream 1 0".to_owned(),
        "XREADGROUP GROUP 1 1 STREAMS {m}stream >".to_owned(),
        format!("SETRANGE {{m}}string {STRING_BYTES} x"),
    ]);
    for name in ["list", "set", "hash", "zset", "stream", "sketch", "string"] {
        lines.push(format!("COPY {{m}}{name} {{m}}{name}:original"));
    }
    let commands = Vec::from_iter(lines.iter().map(|line| split_args(line)));
    for reply in client.pipeline(&commands).unwrap() {
        assert!(!is_error(&reply), "{reply:?}");
    }
}

/// The number of times that a transaction or script repeats the request.
fn repetitions(request: &Request) -> usize {
    match request.len() {
        ..100 => (MAX_REQUEST_BYTES / encode(request).len()).min(MAX_REPETITIONS),
        _ => 3,
    }
}

/// Reads a reply. A streamed reply can be gigabytes long, so it is abandoned at twice the server's memory bound.
fn receive(client: &mut Client) -> std::io::Result<Reply> {
    let reply = client.receive_up_to(2 * MAX_RESIDENT_BYTES as u64)?;
    Ok(reply.unwrap_or(Reply::Nil))
}

fn send_directly(client: &mut Client, request: &Request) -> std::io::Result<Reply> {
    client.send(&encode(request))?;
    receive(client)
}

fn send_in_transaction(client: &mut Client, request: &Request) -> std::io::Result<Reply> {
    let mut commands = vec![request.clone(); repetitions(request)];
    commands.insert(0, vec!["MULTI".to_owned()]);
    client.pipeline(&commands)?;
    Ok(match send_directly(client, &vec!["EXEC".to_owned()])? {
        Reply::Array(replies) => replies.into_iter().next().unwrap_or(Reply::Nil),
        rejection => rejection,
    })
}

fn send_in_script(client: &mut Client, request: &Request) -> std::io::Result<Reply> {
    let script = format!(
        "local first = redis.pcall(unpack(ARGV)) for _ = 2, {} do redis.pcall(unpack(ARGV)) end return first",
        repetitions(request)
    );
    let head = ["EVAL".to_owned(), script, "0".to_owned()];
    client.call(&[&head, &request[..]].concat())
}

/// Whether the command ran, or was rejected for its size rather than for its syntax.
fn has_run(reply: &Reply) -> bool {
    !matches!(reply, Reply::Error(text) if !text.contains("memory"))
}

/// Restores the value that a command may have changed.
fn reset(client: &mut Client, spec: &Spec) {
    if spec.name.starts_with("flush") {
        if client.query("DBSIZE") == "0" {
            fill(client);
        }
    } else if spec.has_flag(Flag::Write) || spec.name == "xgroup" {
        let key = key_of(spec);
        client.assert_reply(&format!("COPY {key}:original {key} REPLACE"), "1");
        client.execute("DEL other");
    }
}

fn try_every_command(send: fn(&mut Client, &Request) -> io::Result<Reply>) -> Vec<&'static str> {
    let directory = tempfile::tempdir().unwrap();
    let server = start(directory.path());
    let mut admin = server.connect().unwrap();
    fill(&mut admin);
    let mut never_run = Vec::new();
    for spec in TABLE.iter().filter(|spec| spec.name != "shutdown") {
        let mut ran = matches!(spec.handler, Handler::Session(_));
        for request in requests(spec) {
            let args = request.iter().take(12).map(|arg| &arg[..arg.len().min(20)]);
            let summary = args.collect::<Vec<_>>().join(" ");
            // Use a new connection, because the command may be SUBSCRIBE, SELECT or QUIT.
            let started = Instant::now();
            match send(&mut server.connect().unwrap(), &request) {
                Ok(reply) => ran |= has_run(&reply),
                // A snapshot is framed like a bulk string, but has no trailing CR LF.
                Err(error) if spec.name == "sync" && error.to_string().contains("CR LF") => {}
                Err(error) => {
                    assert_eq!(spec.name, "quit", "{summary}: {error}\n{}", server.output())
                }
            }
            let (elapsed, peak_mib) = (started.elapsed(), peak_bytes(&server) / MIB);
            println!("{elapsed:?}, {peak_mib} MiB: {summary}");
            assert_within_limit(&server, &summary);
            reset(&mut admin, spec);
        }
        never_run.extend((!ran).then_some(spec.name));
    }
    let keys = admin.query("DBSIZE");
    server.kill().unwrap();
    let server = start(directory.path());
    assert_eq!(server.connect().unwrap().query("DBSIZE"), keys);
    assert_within_limit(&server, "a restart");
    never_run
}

/// Commands without a valid generated request: they need numeric values, or a dump (RESTORE has its own test).
const NOT_GENERATED: [&str; 8] = [
    "decr",
    "decrby",
    "hincrby",
    "hincrbyfloat",
    "incr",
    "incrby",
    "incrbyfloat",
    "restore",
];

#[track_caller]
fn assert_all_ran(never_run: &[&str], exempt: &[&str]) {
    let is_exempt = |name: &&&str| NOT_GENERATED.contains(name) || exempt.contains(name);
    let unexpected: Vec<_> = never_run.iter().filter(|name| !is_exempt(name)).collect();
    assert!(unexpected.is_empty(), "always rejected: {unexpected:?}");
}

#[test]
fn every_command_stays_within_the_memory_limit() {
    assert_all_ran(&try_every_command(send_directly), &[]);
}

#[test]
fn every_command_stays_within_the_memory_limit_in_a_transaction() {
    assert_all_ran(&try_every_command(send_in_transaction), &["explain"]);
}

#[test]
fn every_command_stays_within_the_memory_limit_in_a_script() {
    let not_in_scripts = TABLE.iter().filter(|spec| spec.has_flag(Flag::NoScript));
    let exempt = Vec::from_iter(not_in_scripts.map(|spec| spec.name).chain(["explain"]));
    assert_all_ran(&try_every_command(send_in_script), &exempt);
}

#[test]
fn a_small_dump_of_a_huge_collection_is_restored_within_the_memory_limit() {
    let directory = tempfile::tempdir().unwrap();
    let server = start(directory.path());
    let mut client = server.connect().unwrap();
    let element = "x".repeat(MIB);
    for _ in 0..24 {
        client.call(&["RPUSH", "list", &element]).unwrap();
    }
    let Reply::Bulk(dump) = client.execute("DUMP list") else {
        panic!("no dump");
    };
    let restore = [&b"RESTORE"[..], b"copy", b"0", &dump];
    assert_eq!(client.call(&restore).unwrap(), Reply::ok());
    client.assert_reply("LLEN copy", "24");
    assert_within_limit(&server, "RESTORE");
}

#[test]
fn a_union_of_many_large_members_is_sorted_within_the_memory_limit() {
    let directory = tempfile::tempdir().unwrap();
    let server = start(directory.path());
    let mut client = server.connect().unwrap();
    // Each member fills one run of the merge sort, and all runs together exceed the memory limit.
    for (key, score) in [("a", "1"), ("b", "2")] {
        client.execute(&format!("ZADD {key} {score} {}", key.repeat(2 * MIB)));
    }
    client.set_timeout(Duration::from_secs(120)).unwrap();
    client.assert_reply(&format!("ZUNIONSTORE c 100{}", " a b".repeat(50)), "2");
    client.assert_reply("ZCOUNT c 100 100", "1");
    assert_within_limit(&server, "ZUNIONSTORE");
}

#[test]
fn replies_to_a_pipeline_of_large_reads_are_sent_incrementally() {
    let directory = tempfile::tempdir().unwrap();
    let server = start(directory.path());
    let mut client = server.connect().unwrap();
    client.execute(&format!("SETRANGE large {STRING_BYTES} x"));
    let read = encode(&["GETRANGE", "large", "1", "-1"]);
    let pair = [read, encode(&["INCR", "n"])].concat();
    client.send(&pair.repeat(100)).unwrap();
    for n in 1..=100 {
        let reply = client.receive().unwrap();
        assert!(matches!(reply, Reply::Bulk(value) if value.len() == STRING_BYTES));
        assert_eq!(client.receive().unwrap(), Reply::Integer(n));
    }
    assert_within_limit(&server, "the pipeline");
}
