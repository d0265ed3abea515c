//! Tests of a server on a loopback port, over TCP.

use std::time::Duration;

use clap::Parser;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use trilith_frontend::access::STARTING;
use trilith_redis::command::{Command, Reply};
use trilith_session::access::{Users, UsersStatus};

use super::*;
use crate::cli::Cli;
use crate::resp::read_reply;

const TIMEOUT: Duration = Duration::from_secs(20);

pub(super) fn config(extra_args: &[&str]) -> Config {
    let options = ["trilith", "--port", "0", "--http-port", "0"];
    let cli = Cli::try_parse_from(options.iter().chain(extra_args));
    cli.unwrap().serve
}

/// Asserts that the repository's file at `path` is `generated`. With `TRILITH_WRITE_DOCS`, writes it first.
pub(super) fn assert_generated_file(path: &str, generated: &str) {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    if std::env::var_os("TRILITH_WRITE_DOCS").is_some() {
        std::fs::write(&file, generated).unwrap();
    }
    let committed = std::fs::read_to_string(file).unwrap_or_default();
    assert!(
        committed.replace("\r\n", "\n") == generated,
        "{path} is stale: run this test with TRILITH_WRITE_DOCS=1"
    );
}

pub(super) struct TestServer {
    port: u16,
    stop: Option<oneshot::Sender<()>>,
    task: tokio::task::JoinHandle<Result<(), Failure>>,
    pub(super) member: Member,
    _data: tempfile::TempDir,
}

/// Starts a node with the given options, in a new temporary directory.
pub(super) async fn start(extra_args: &[&str]) -> TestServer {
    start_with(config(extra_args)).await
}

pub(super) async fn start_with(mut config: Config) -> TestServer {
    let data = tempfile::tempdir().unwrap();
    config.data = data.path().join("data");
    let mut server = Server::bind(config).await.unwrap();
    let (port, member) = (server.port(), server.open().await.unwrap());
    let (stop, stopped) = oneshot::channel();
    let task = tokio::spawn(server.run(member.clone(), async {
        if stopped.await.is_err() {
            std::future::pending::<()>().await;
        }
    }));
    TestServer {
        port,
        stop: Some(stop),
        task,
        member,
        _data: data,
    }
}

impl TestServer {
    pub(super) async fn connect(&self) -> TcpStream {
        TcpStream::connect(("127.0.0.1", self.port)).await.unwrap()
    }

    /// Waits until the server has stopped, and asserts that it closed its node.
    async fn expect_closed(self) {
        let result = tokio::time::timeout(TIMEOUT, self.task).await;
        result.unwrap().unwrap().unwrap();
        let commands = vec![Command::DbSize];
        let replies = self.member.execute(commands, Default::default()).await;
        assert!(format!("{replies:?}").contains("closed"), "{replies:?}");
    }
}

pub(super) async fn send(stream: &mut TcpStream, bytes: &[u8]) {
    stream.write_all(bytes).await.unwrap();
}

/// Asserts that the next bytes on `stream` are `text`.
pub(super) async fn expect(stream: &mut TcpStream, text: &str) {
    let mut bytes = vec![0; text.len()];
    let read = tokio::time::timeout(TIMEOUT, stream.read_exact(&mut bytes)).await;
    read.expect("a reply in time").expect("a whole reply");
    assert_eq!(String::from_utf8_lossy(&bytes), text);
}

/// Sends one command, and reads its reply.
pub(super) async fn query(stream: &mut TcpStream, line: &str) -> Reply {
    send(stream, format!("{line}\r\n").as_bytes()).await;
    let mut input = Vec::new();
    loop {
        if let Some((reply, _)) = read_reply(&input).unwrap() {
            return reply;
        }
        let read = tokio::time::timeout(TIMEOUT, stream.read_buf(&mut input)).await;
        assert_ne!(read.expect("a reply in time").unwrap(), 0, "{line}");
    }
}

pub(super) async fn expect_eof(stream: &mut TcpStream) {
    let mut rest = Vec::new();
    let read = tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut rest)).await;
    read.expect("EOF before the timeout").unwrap();
    assert_eq!(String::from_utf8_lossy(&rest), "");
}

#[tokio::test]
async fn replies_keep_the_order_of_their_commands() {
    let server = start(&[]).await;
    let mut client = server.connect().await;
    let pipeline = b"GET a\r\nPING\r\nSET a 1\r\nGET a\r\nNOPE\r\nPING hi\r\nINCR a\r\nGET a\r\nSELECT 0\r\nSELECT 16\r\nGET\r\n";
    send(&mut client, pipeline).await;
    let replies = "$-1\r\n+PONG\r\n+OK\r\n$1\r\n1\r\n-ERR unknown command 'NOPE'\r\n\
                   $2\r\nhi\r\n:2\r\n$1\r\n2\r\n+OK\r\n-ERR DB index is out of range\r\n\
                   -ERR wrong number of arguments for 'get' command\r\n";
    expect(&mut client, replies).await;
}

#[tokio::test]
async fn hello_switches_the_protocol_starting_with_its_own_reply() {
    let server = start(&[]).await;
    let mut client = server.connect().await;
    send(&mut client, b"SET k v\r\nMGET none\r\nHELLO 3\r\n").await;
    let replies = "+OK\r\n*1\r\n$-1\r\n%7\r\n$6\r\nserver\r\n$5\r\nredis\r\n";
    expect(&mut client, replies).await;
    let mut client = server.connect().await;
    let pipeline = b"HELLO 4\r\nHELLO 2 AUTH a b\r\nGET none\r\nQUIT\r\nPING\r\n";
    send(&mut client, pipeline).await;
    expect(&mut client, "-NOPROTO unsupported protocol version\r\n").await;
    let wrong_password = "-WRONGPASS invalid username-password pair or user is disabled.\r\n";
    expect(&mut client, wrong_password).await;
    expect(&mut client, "$-1\r\n+OK\r\n").await;
    expect_eof(&mut client).await;
}

#[tokio::test]
async fn a_protocol_error_follows_the_replies_to_earlier_commands() {
    let server = start(&[]).await;
    let mut client = server.connect().await;
    send(&mut client, b"SET k v\r\n*1\r\n?\r\n").await;
    let replies = "+OK\r\n-ERR Protocol error: expected '$', got '?'\r\n";
    expect(&mut client, replies).await;
    expect_eof(&mut client).await;
}

#[tokio::test]
async fn a_long_pipeline_with_unread_replies_does_not_deadlock() {
    let server = start(&[]).await;
    let mut client = server.connect().await;
    let set = format!("SET k {}\r\n", "x".repeat(60_000));
    send(&mut client, set.as_bytes()).await;
    expect(&mut client, "+OK\r\n").await;
    // 30 MB of replies and then 24 MB of requests, more than the socket buffers hold, all sent before the first reply is
    // read.
    let padding = format!("SET other {}\r\n", "y".repeat(60_000));
    let pipeline = "GET k\r\n".repeat(500) + &padding.repeat(400) + "PING\r\n";
    let sent = tokio::time::timeout(TIMEOUT, client.write_all(pipeline.as_bytes())).await;
    sent.expect("the server reads all requests").unwrap();
    let reply_len = 8 + 60_000 + 2;
    let mut remaining = 500 * reply_len + 400 * 5;
    let mut buffer = vec![0; 1 << 20];
    while remaining > 0 {
        let max_len = buffer.len().min(remaining);
        let read = tokio::time::timeout(TIMEOUT, client.read(&mut buffer[..max_len])).await;
        let count = read.unwrap().unwrap();
        assert!(count > 0, "the connection ended early");
        remaining -= count;
    }
    expect(&mut client, "+PONG\r\n").await;
}

#[tokio::test]
async fn a_large_value_round_trips() {
    let server = start(&[]).await;
    let mut client = server.connect().await;
    let value = "0123456789abcdef".repeat(200_000);
    let bulk = format!("${}\r\n{value}\r\n", value.len());
    let request = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n{bulk}");
    send(&mut client, request.as_bytes()).await;
    send(&mut client, b"MGET k\r\nGETSET k v\r\n").await;
    expect(&mut client, &format!("+OK\r\n*1\r\n{bulk}")).await;
    expect(&mut client, &bulk).await;
}

#[tokio::test]
async fn info_reflects_earlier_commands_in_its_pipeline() {
    let server = start(&[]).await;
    let mut client = server.connect().await;
    let pipeline = b"MSET a 1 b 2\r\nSET c 3 EX 100\r\nINFO keyspace\r\n";
    send(&mut client, pipeline).await;
    let text = "# Keyspace\r\ndb0:keys=3,expires=1,avg_ttl=0,subexpiry=0\r\n";
    let replies = format!("+OK\r\n+OK\r\n${}\r\n{text}\r\n", text.len());
    expect(&mut client, &replies).await;
}

#[tokio::test]
async fn maxclients_rejects_new_clients_until_one_disconnects() {
    let server = start(&["--maxclients", "1"]).await;
    let mut first = server.connect().await;
    send(&mut first, b"PING\r\n").await;
    expect(&mut first, "+PONG\r\n").await;
    let mut second = server.connect().await;
    expect(&mut second, "-ERR max number of clients reached\r\n").await;
    send(&mut first, b"QUIT\r\n").await;
    expect(&mut first, "+OK\r\n").await;
    expect_eof(&mut first).await;
    for _ in 0..100 {
        let mut third = server.connect().await;
        send(&mut third, b"PING\r\n").await;
        let mut first_byte = [0];
        if third.read_exact(&mut first_byte).await.is_ok() && first_byte == *b"+" {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("no client was accepted after the first one disconnected");
}

#[tokio::test]
async fn shutdown_finishes_pending_commands_then_closes_the_store() {
    let mut server = start(&[]).await;
    let mut client = server.connect().await;
    let mut observer = server.connect().await;
    send(&mut observer, b"MONITOR\r\n").await;
    expect(&mut observer, "+OK\r\n").await;
    send(&mut client, b"DEBUG SLEEP 0.2\r\nSET k v\r\n").await;
    // The MONITOR output shows that the server has read the pipeline.
    expect(&mut observer, "+").await;
    let mut idle = server.connect().await;
    assert_eq!(query(&mut idle, "ECHO 1").await, Reply::text("1"));
    server.stop.take().unwrap().send(()).unwrap();
    expect(&mut client, "+OK\r\n+OK\r\n").await;
    expect_eof(&mut client).await;
    expect_eof(&mut idle).await;
    server.expect_closed().await;
}

#[tokio::test]
async fn shutdown_by_a_client_stops_the_server() {
    let server = start(&[]).await;
    let mut client = server.connect().await;
    send(&mut client, b"SET k v\r\nSHUTDOWN NOSAVE\r\n").await;
    expect(&mut client, "+OK\r\n").await;
    expect_eof(&mut client).await;
    server.expect_closed().await;
}

#[tokio::test]
async fn a_port_in_use_is_reported_with_a_remedy() {
    let server = start(&[]).await;
    let busy = Config {
        port: server.port,
        ..config(&[])
    };
    let Err(failure) = Server::bind(busy).await else {
        panic!("the port was free");
    };
    assert!(failure.message.contains("in use"), "{failure}");
    assert!(failure.remedy.contains("--port"), "{failure}");
}

#[tokio::test]
async fn a_remote_client_needs_a_password() {
    let is_rejected = |options: &[&str], address: &str| {
        let shared = shared::new_shared(config(options), 0);
        shared.hub.set_users(UsersStatus::Current, 0, Users::new());
        let rejection = shared.protected_mode_error(address.parse().unwrap());
        rejection.is_some()
    };
    for remote in ["192.0.2.1", "2001:db8::1"] {
        assert!(is_rejected(&[], remote));
        assert!(!is_rejected(&["--requirepass", "pw"], remote));
        assert!(!is_rejected(&["--protected-mode", "no"], remote));
    }
    for loopback in ["127.0.0.1", "::1", "::ffff:127.0.0.1"] {
        assert!(!is_rejected(&[], loopback));
    }
}

#[tokio::test]
async fn remote_clients_are_rejected_until_the_acl_users_are_loaded() {
    let shared = shared::new_shared(config(&["--requirepass", "pw"]), 0);
    let rejection = |address: &str| shared.protected_mode_error(address.parse().unwrap());
    assert_eq!(rejection("192.0.2.1"), Some(STARTING));
    assert_eq!(rejection("127.0.0.1"), None);
    shared.hub.set_users(UsersStatus::Current, 0, Users::new());
    assert_eq!(rejection("192.0.2.1"), None);
}

#[tokio::test]
async fn scan_visits_every_key_once() {
    let server = start(&[]).await;
    let mut client = server.connect().await;
    for key in 0..25 {
        send(&mut client, format!("SET k{key} v\r\n").as_bytes()).await;
        expect(&mut client, "+OK\r\n").await;
    }
    let (mut cursor, mut seen) = ("0".to_owned(), Vec::new());
    loop {
        let reply = query(&mut client, &format!("SCAN {cursor} MATCH k* COUNT 7")).await;
        let Reply::Array(parts) = reply else {
            panic!("not a list");
        };
        let [Reply::Bulk(next), Reply::Array(keys)] = &parts[..] else {
            panic!("not a cursor and keys");
        };
        seen.extend(keys.iter().map(|key| format!("{key:?}")));
        cursor = String::from_utf8_lossy(next).into_owned();
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(seen.len(), 25, "{seen:?}");
    seen.sort();
    seen.dedup();
    assert_eq!(seen.len(), 25);
}

#[tokio::test]
async fn a_paused_write_does_not_run_after_its_client_disconnects() {
    let server = start(&[]).await;
    let operator = &mut server.connect().await;
    let paused = query(operator, "CLIENT PAUSE 600000 WRITE").await;
    assert_eq!(paused, Reply::OK);
    for is_killed in [true, false] {
        let mut client = server.connect().await;
        // Replies to earlier commands are sent when the wait begins.
        send(&mut client, b"ECHO 1\r\nSET k v\r\n").await;
        expect(&mut client, "$1\r\n1\r\n").await;
        match is_killed {
            true => assert_eq!(
                query(operator, "CLIENT KILL TYPE normal").await,
                Reply::Int(1)
            ),
            false => client.shutdown().await.unwrap(),
        }
        expect_eof(&mut client).await;
        assert_eq!(query(operator, "GET k").await, Reply::Null);
    }
}

#[tokio::test]
async fn a_paused_client_receives_its_messages() {
    let server = start(&[]).await;
    let (operator, client) = (&mut server.connect().await, &mut server.connect().await);
    let paused = query(operator, "CLIENT PAUSE 600000 WRITE").await;
    assert_eq!(paused, Reply::OK);
    send(client, b"MONITOR\r\nSET k v\r\n").await;
    expect(client, "+OK\r\n").await;
    assert_eq!(query(operator, "GET k").await, Reply::Null);
    expect(client, "+").await;
}

#[tokio::test]
async fn a_transaction_that_kills_its_own_client_still_gets_its_reply() {
    let server = start(&[]).await;
    let mut client = server.connect().await;
    let pipeline = b"MULTI\r\nCLIENT KILL TYPE normal SKIPME no\r\nEXEC\r\n";
    send(&mut client, pipeline).await;
    expect(&mut client, "+OK\r\n+QUEUED\r\n*1\r\n:1\r\n").await;
    expect_eof(&mut client).await;
}

#[tokio::test]
async fn each_reply_skip_skips_the_next_reply() {
    let server = start(&[]).await;
    let mut client = server.connect().await;
    let pipeline = b"CLIENT REPLY SKIP\r\nCLIENT REPLY SKIP\r\nECHO a\r\nECHO b\r\n";
    send(&mut client, pipeline).await;
    expect(&mut client, "$1\r\nb\r\n").await;
}

#[tokio::test]
async fn client_caching_applies_to_the_next_command_even_if_that_reads_no_key() {
    let server = start(&[]).await;
    let client = &mut server.connect().await;
    query(client, "HELLO 3").await;
    let pipeline = b"CLIENT TRACKING ON OPTOUT\r\nCLIENT CACHING NO\r\nPING\r\nGET k\r\n";
    send(client, pipeline).await;
    expect(client, "+OK\r\n+OK\r\n+PONG\r\n_\r\n").await;
    let reply = query(&mut server.connect().await, "SET k v").await;
    assert_eq!(reply, Reply::OK);
    expect(client, ">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n").await;
}

#[tokio::test]
async fn a_backup_is_rejected_as_a_data_directory() {
    let backup = tempfile::tempdir().unwrap();
    std::fs::write(backup.path().join("manifest.json"), "{}").unwrap();
    std::fs::create_dir(backup.path().join("ranges")).unwrap();
    let mut config = config(&[]);
    config.data = backup.path().to_owned();
    let mut server = Server::bind(config).await.unwrap();
    let failure = server.open().await.err().unwrap();
    assert!(failure.remedy.contains("restore --from"), "{failure}");
    assert_eq!(std::fs::read_dir(backup.path()).unwrap().count(), 2);
}
