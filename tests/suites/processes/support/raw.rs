//! Connections that send and read raw bytes.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

const READ_TIMEOUT: Duration = Duration::from_secs(10);

pub struct RawClient(pub TcpStream);

impl RawClient {
    pub fn connect(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(READ_TIMEOUT)).unwrap();
        Self(stream)
    }

    /// Connects in RESP3, which supports push messages.
    pub fn resp3(address: SocketAddr) -> Self {
        let mut raw = Self::connect(address);
        raw.switch_to_resp3();
        raw
    }

    pub fn switch_to_resp3(&mut self) {
        self.send("HELLO 3\r\n");
        let reply = self.read_until("modules\r\n*0\r\n");
        assert!(reply.starts_with('%'), "{reply}");
    }

    pub fn send(&mut self, bytes: impl AsRef<[u8]>) {
        self.0.write_all(bytes.as_ref()).unwrap();
    }

    /// Asserts that the next bytes received are `text`.
    #[track_caller]
    pub fn expect(&mut self, text: &str) {
        let mut bytes = vec![0; text.len()];
        let read = self.0.read_exact(&mut bytes);
        let actual = String::from_utf8_lossy(&bytes);
        assert!(read.is_ok(), "{read:?}: {actual:?}, not {text:?}");
        assert_eq!(actual, text);
    }

    /// Reads up to and including `end`.
    pub fn read_until(&mut self, end: &str) -> String {
        let (mut text, mut byte) = (String::new(), [0]);
        while !text.ends_with(end) {
            self.0.read_exact(&mut byte).unwrap();
            text.push(char::from(byte[0]));
        }
        text
    }

    /// Reads until the server closes the connection.
    pub fn read_to_end(mut self) -> String {
        String::from_utf8_lossy(&read_until_closed(&mut self.0)).into_owned()
    }
}

/// Reads until the peer closes or resets the connection. Panics if the read times out.
pub fn read_until_closed(stream: &mut impl Read) -> Vec<u8> {
    let mut received = Vec::new();
    if let Err(error) = stream.read_to_end(&mut received) {
        assert_eq!(
            error.kind(),
            ErrorKind::ConnectionReset,
            "the connection is not closed"
        );
    }
    received
}

/// Fetches `/metrics` from a node or an exporter.
pub fn scrape(address: SocketAddr) -> String {
    let mut raw = RawClient::connect(address);
    raw.send("GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n");
    let response = raw.read_to_end();
    response.split_once("\r\n\r\n").unwrap().1.to_owned()
}
