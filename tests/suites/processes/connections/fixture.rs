//! A per-test server, and helpers for sending commands to it.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use trilith_tests::{Client, Reply, Server, ServerOptions};

/// A server in its own temporary directory.
pub struct Fixture {
    pub server: Server,
    pub directory: tempfile::TempDir,
}

impl Fixture {
    pub fn new(arguments: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let server = start(directory.path(), arguments);
        Self { server, directory }
    }

    pub fn connect(&self) -> Client {
        self.server.connect().unwrap()
    }

    /// Opens a connection that sends and reads raw bytes.
    pub fn raw(&self) -> RawClient {
        RawClient::connect(self.server.address())
    }

    /// Opens a raw connection in RESP3, which supports push messages.
    pub fn raw_resp3(&self) -> RawClient {
        let mut raw = self.raw();
        raw.switch_to_resp3();
        raw
    }
}

pub fn start(directory: &Path, arguments: &[&str]) -> Server {
    let options = ServerOptions::default()
        .appendfsync("no")
        .arguments(["--memory", "64mb"])
        .arguments(arguments.iter().copied());
    options.start(&directory.join("store")).unwrap()
}

/// Sends a command whose arguments are separated by spaces, and returns the reply.
pub fn query_reply(client: &mut Client, line: &str) -> Reply {
    let args: Vec<&str> = line.split(' ').collect();
    client.call(&args).unwrap()
}

/// Formats a reply as text, roughly as redis-cli does.
pub fn render(reply: Reply) -> String {
    match reply {
        Reply::Simple(text) | Reply::Error(text) => text,
        Reply::Integer(number) => number.to_string(),
        Reply::Bulk(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Reply::Nil => "(nil)".to_owned(),
        Reply::Array(items) => {
            let items: Vec<_> = items.into_iter().map(render).collect();
            format!("[{}]", items.join(" "))
        }
    }
}

/// Sends a command whose arguments are separated by spaces, and returns the reply as text.
pub fn query(client: &mut Client, line: &str) -> String {
    render(query_reply(client, line))
}

/// Sends each command, and asserts that its reply has the expected text.
#[track_caller]
pub fn assert_replies(client: &mut Client, lines: &[(&str, &str)]) {
    for (line, reply) in lines {
        assert_eq!(query(client, line), *reply, "{line}");
    }
}

/// Sends inline commands in one write, and returns the first `reply_count` replies as text.
pub fn pipe(client: &mut Client, lines: &[&str], reply_count: usize) -> Vec<String> {
    client
        .send((lines.join("\r\n") + "\r\n").as_bytes())
        .unwrap();
    (0..reply_count).map(|_| receive_text(client)).collect()
}

/// Returns the next reply or message as text.
pub fn receive_text(client: &mut Client) -> String {
    render(client.receive().unwrap())
}

/// A numeric field of INFO.
#[track_caller]
pub fn info_number(client: &mut Client, name: &str) -> u64 {
    let info = query(client, "INFO");
    let value = info
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.expect(name).parse().unwrap()
}

/// Fetches `/metrics` from a node or an exporter.
pub fn scrape(address: SocketAddr) -> String {
    let mut raw = RawClient::connect(address);
    raw.send("GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n");
    raw.read_to_end()
        .split_once("\r\n\r\n")
        .unwrap()
        .1
        .to_owned()
}

/// Polls until the condition holds. Panics after 20 seconds.
#[track_caller]
pub fn wait_for(description: &str, mut condition: impl FnMut() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert!(
            started.elapsed() < Duration::from_secs(20),
            "timed out waiting for: {description}"
        );
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// A connection that sends and reads raw bytes.
pub struct RawClient(pub TcpStream);

impl RawClient {
    pub fn connect(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream
            .set_read_timeout(Some(Duration::from_secs(10)))
            .unwrap();
        Self(stream)
    }

    pub fn send(&mut self, bytes: impl AsRef<[u8]>) {
        self.0.write_all(bytes.as_ref()).unwrap();
    }

    pub fn switch_to_resp3(&mut self) {
        self.send("HELLO 3\r\n");
        let mut reply = String::new();
        while !reply.ends_with("modules\r\n*0\r\n") {
            let mut byte = [0];
            self.0.read_exact(&mut byte).unwrap();
            reply.push(char::from(byte[0]));
        }
        assert!(reply.starts_with('%'), "{reply}");
    }

    /// Asserts that the next bytes received are `text`.
    #[track_caller]
    pub fn expect(&mut self, text: &str) {
        let mut bytes = vec![0; text.len()];
        let read = self.0.read_exact(&mut bytes);
        let actual = String::from_utf8_lossy(&bytes);
        assert!(
            read.is_ok() && actual == text,
            "{read:?}: {actual:?}, not {text:?}"
        );
    }

    /// Reads until the server closes the connection, or the read times out.
    pub fn read_to_end(mut self) -> String {
        let mut bytes = Vec::new();
        // The server may reset the connection instead of closing it.
        let _result = self.0.read_to_end(&mut bytes);
        String::from_utf8_lossy(&bytes).into_owned()
    }
}
