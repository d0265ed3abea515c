//! A server for one test, and what is asked of it.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use trilith_tests::{Client, Reply, Server, ServerOptions};

/// A server in a directory of its own, with these options.
pub struct Trial {
    pub server: Server,
    pub directory: tempfile::TempDir,
}

impl Trial {
    pub fn new(arguments: &[&str]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let server = start(directory.path(), arguments);
        Self { server, directory }
    }

    pub fn connect(&self) -> Client {
        self.server.connect().unwrap()
    }

    /// A connection on which bytes are sent and read as they are.
    pub fn raw(&self) -> Raw {
        Raw::connect(self.server.address())
    }

    /// The same in the new protocol, which can tell a client what it has not asked for.
    pub fn raw_resp3(&self) -> Raw {
        let mut raw = self.raw();
        raw.speak_resp3();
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

/// The reply to a line of words without blanks in them.
pub fn ask(client: &mut Client, line: &str) -> Reply {
    let words: Vec<&str> = line.split(' ').collect();
    client.call(&words).unwrap()
}

/// The reply as redis-cli might show it.
pub fn shown(reply: Reply) -> String {
    match reply {
        Reply::Simple(text) | Reply::Error(text) => text,
        Reply::Integer(number) => number.to_string(),
        Reply::Bulk(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        Reply::Nil => "(nil)".to_owned(),
        Reply::Array(items) => {
            let items: Vec<_> = items.into_iter().map(shown).collect();
            format!("[{}]", items.join(" "))
        }
    }
}

/// Asks and shows.
pub fn say(client: &mut Client, line: &str) -> String {
    shown(ask(client, line))
}

/// Sends each line, and compares the reply as it is shown.
#[track_caller]
pub fn converse(client: &mut Client, lines: &[(&str, &str)]) {
    for (line, reply) in lines {
        assert_eq!(say(client, line), *reply, "{line}");
    }
}

/// Sends inline commands in one piece, and shows so many of the replies.
pub fn pipe(client: &mut Client, lines: &[&str], replies: usize) -> Vec<String> {
    client
        .send((lines.join("\r\n") + "\r\n").as_bytes())
        .unwrap();
    (0..replies).map(|_| hear(client)).collect()
}

/// Shows the next reply or message.
pub fn hear(client: &mut Client) -> String {
    shown(client.receive().unwrap())
}

/// A numeric field of INFO.
#[track_caller]
pub fn info_number(client: &mut Client, name: &str) -> u64 {
    let info = say(client, "INFO");
    let value = info
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.expect(name).parse().unwrap()
}

/// The page `/metrics` of a node or an exporter.
pub fn scrape(address: SocketAddr) -> String {
    let mut raw = Raw::connect(address);
    raw.send("GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n");
    raw.rest().split_once("\r\n\r\n").unwrap().1.to_owned()
}

/// Waits until something holds.
#[track_caller]
pub fn await_that(what: &str, mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < Duration::from_secs(20), "never: {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// See [`Trial::raw`].
pub struct Raw(pub TcpStream);

impl Raw {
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

    /// Goes over to RESP3.
    pub fn speak_resp3(&mut self) {
        self.send("HELLO 3\r\n");
        let mut reply = String::new();
        while !reply.ends_with("modules\r\n*0\r\n") {
            let mut byte = [0];
            self.0.read_exact(&mut byte).unwrap();
            reply.push(char::from(byte[0]));
        }
        assert!(reply.starts_with('%'), "{reply}");
    }

    /// What is sent next has to be this.
    #[track_caller]
    pub fn expect(&mut self, text: &str) {
        let mut bytes = vec![0; text.len()];
        let read = self.0.read_exact(&mut bytes);
        let got = String::from_utf8_lossy(&bytes);
        assert!(
            read.is_ok() && got == text,
            "{read:?}: {got:?}, not {text:?}"
        );
    }

    /// The rest until the connection ends, which it has to.
    pub fn rest(mut self) -> String {
        let mut rest = Vec::new();
        // A connection that is cut may be reset.
        let _ended = self.0.read_to_end(&mut rest);
        String::from_utf8_lossy(&rest).into_owned()
    }
}
