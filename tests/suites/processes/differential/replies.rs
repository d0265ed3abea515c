//! RESP2 and RESP3 replies, and a connection that reads them.

use std::fmt;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::str::FromStr;
use std::time::Duration;

use trilith_tests::client::encode;

/// A parsed reply. Two frames are equal only if their encodings are.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Frame {
    /// The type byte, or 0 for RESP2's null bulk string, which must not equal the string "-1".
    pub kind: u8,
    /// The bytes of a string; otherwise the rest of the first line.
    pub text: Vec<u8>,
    /// The elements of an array, or the alternating keys and values of a map.
    pub items: Vec<Frame>,
}

impl Frame {
    fn read(reader: &mut impl BufRead) -> io::Result<Self> {
        let (mut kind, mut text, mut items) = (0, Vec::new(), Vec::new());
        reader.read_exact(std::slice::from_mut(&mut kind))?;
        reader.read_until(b'\n', &mut text)?;
        let len: Option<usize> = str::from_utf8(text.trim_ascii_end())
            .ok()
            .and_then(|len| len.parse().ok());
        match (kind, len) {
            (b'$', None) => kind = 0,
            (b'$' | b'=', Some(len)) => {
                text.resize(len + 2, 0);
                reader.read_exact(&mut text)?;
            }
            (b'*' | b'~' | b'>' | b'%', Some(len)) => {
                for _ in 0..if kind == b'%' { 2 * len } else { len } {
                    items.push(Self::read(reader)?);
                }
            }
            _ => {}
        }
        assert!(text.ends_with(b"\r\n"), "{}", text.escape_ascii());
        text.truncate(text.len() - 2);
        Ok(Self { kind, text, items })
    }

    pub fn is_error(&self) -> bool {
        self.kind == b'-'
    }

    /// The value of an integer reply.
    pub fn number(&self) -> Option<i64> {
        self.parse().filter(|_| self.kind == b':')
    }

    pub fn parse<T: FromStr>(&self) -> Option<T> {
        str::from_utf8(&self.text).ok()?.parse().ok()
    }
}

impl fmt::Display for Frame {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.text.escape_ascii().to_string();
        write!(f, "{}{text:.120}", self.kind.escape_ascii())?;
        self.items.iter().try_for_each(|item| write!(f, " {item}"))
    }
}

pub struct Connection {
    writer: TcpStream,
    reader: BufReader<TcpStream>,
}

impl Connection {
    pub fn open(address: SocketAddr) -> Self {
        let writer = TcpStream::connect(address).unwrap();
        writer.set_nodelay(true).unwrap();
        let timeout = Some(Duration::from_secs(30));
        writer.set_read_timeout(timeout).unwrap();
        writer.set_write_timeout(timeout).unwrap();
        let reader = BufReader::new(writer.try_clone().unwrap());
        Self { writer, reader }
    }

    /// Runs a command, and asserts that it succeeds.
    pub fn call(&mut self, args: &[&str]) {
        self.writer.write_all(&encode(args)).unwrap();
        let reply = self.read();
        assert!(!reply.is_error(), "{args:?}: {reply}");
    }

    pub fn read(&mut self) -> Frame {
        Frame::read(&mut self.reader).unwrap()
    }

    /// Sends `count` commands and concurrently reads their replies. Returns fewer replies if the connection breaks.
    pub fn pipeline(&mut self, commands: &[u8], count: usize) -> Vec<Frame> {
        std::thread::scope(|scope| {
            scope.spawn(|| self.writer.write_all(commands));
            (0..count)
                .map_while(|_| Frame::read(&mut self.reader).ok())
                .collect()
        })
    }
}
