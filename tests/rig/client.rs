//! A blocking RESP2 client: one socket, requests as arrays of bulk strings, replies as a tree.
//!
//! The client must stay independent of the server's RESP code, or a shared bug would go undetected.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// The server never sends a longer bulk string. A greater length is a protocol error, and is not allocated.
const MAX_BULK_BYTES: usize = 512 * 1024 * 1024;

/// One RESP2 reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// A simple string, such as `+OK`.
    Simple(String),
    /// An error, such as `-ERR syntax error`, without the dash.
    Error(String),
    /// An integer, such as `:42`.
    Integer(i64),
    /// A bulk string.
    Bulk(Vec<u8>),
    /// A null bulk string (`$-1`) or null array (`*-1`).
    Nil,
    /// An array of replies.
    Array(Vec<Reply>),
}

impl Reply {
    /// The reply `+OK`.
    pub fn ok() -> Self {
        Self::Simple("OK".into())
    }

    /// A bulk reply of these bytes.
    pub fn bulk(bytes: impl AsRef<[u8]>) -> Self {
        Self::Bulk(bytes.as_ref().to_vec())
    }
}

/// A blocking RESP2 connection.
pub struct Client {
    reader: BufReader<TcpStream>,
    writer: TcpStream,
}

impl Client {
    /// Connects with a reply timeout of 30 s, so that an unresponsive server fails the test instead of hanging it.
    pub fn connect(address: SocketAddr) -> io::Result<Self> {
        Self::connect_with_timeouts(address, Duration::from_secs(5), Duration::from_secs(30))
    }

    /// Connects with the given connect timeout, and a timeout for each read and write.
    pub fn connect_with_timeouts(
        address: SocketAddr,
        connect_timeout: Duration,
        io_timeout: Duration,
    ) -> io::Result<Self> {
        let writer = TcpStream::connect_timeout(&address, connect_timeout)?;
        writer.set_nodelay(true)?;
        writer.set_read_timeout(Some(io_timeout))?;
        writer.set_write_timeout(Some(io_timeout))?;
        Ok(Self {
            reader: BufReader::with_capacity(64 * 1024, writer.try_clone()?),
            writer,
        })
    }

    /// Sends one command and waits for its reply. An error reply is a [`Reply::Error`]. `Err` means that the connection
    /// failed, so the command's outcome is unknown.
    pub fn call<A: AsRef<[u8]>>(&mut self, command: &[A]) -> io::Result<Reply> {
        self.send(&encode(command))?;
        self.receive()
    }

    /// Sends commands as one pipeline, and returns their replies in order.
    pub fn pipeline<A: AsRef<[u8]>>(&mut self, commands: &[Vec<A>]) -> io::Result<Vec<Reply>> {
        let mut bytes = Vec::new();
        for command in commands {
            bytes.extend_from_slice(&encode(command));
        }
        self.send(&bytes)?;
        commands.iter().map(|_| self.receive()).collect()
    }

    /// Sends raw bytes, well formed or not.
    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.writer.write_all(bytes)
    }

    /// Reads one reply.
    pub fn receive(&mut self) -> io::Result<Reply> {
        read_reply(&mut self.reader)
    }

    /// Reads one reply, or gives up after `max_bytes`, which leaves the connection unusable.
    pub fn receive_up_to(&mut self, max_bytes: u64) -> io::Result<Option<Reply>> {
        let mut limited = (&mut self.reader).take(max_bytes);
        match read_reply(&mut limited) {
            Err(_) if limited.limit() == 0 => Ok(None),
            reply => reply.map(Some),
        }
    }

    /// Sets the reply timeout. The connection is unusable after a timeout.
    pub fn set_timeout(&mut self, timeout: Duration) -> io::Result<()> {
        self.writer.set_read_timeout(Some(timeout))
    }

    /// Splits the connection into its write and read halves, so that a caller can send while replies are pending.
    pub fn split(self) -> (TcpStream, ReplyReader) {
        (self.writer, ReplyReader(self.reader))
    }
}

/// Opens a connection and completes one PING. The result has no buffers, so a caller can hold very many.
pub fn connect_idle(address: SocketAddr) -> io::Result<TcpStream> {
    const PONG: &[u8] = b"+PONG\r\n";
    let mut stream = TcpStream::connect(address)?;
    stream.write_all(b"PING\r\n")?;
    let mut reply = [0; PONG.len()];
    stream.read_exact(&mut reply)?;
    if reply == PONG {
        return Ok(stream);
    }
    let text = String::from_utf8_lossy(&reply);
    Err(malformed(format!("PING was answered {text:?}")))
}

/// The read half of a [`Client`].
pub struct ReplyReader(BufReader<TcpStream>);

impl ReplyReader {
    /// Reads the next reply.
    pub fn receive(&mut self) -> io::Result<Reply> {
        read_reply(&mut self.0)
    }
}

/// Encodes a command as an array of bulk strings.
pub fn encode<A: AsRef<[u8]>>(command: &[A]) -> Vec<u8> {
    let mut out = format!("*{}\r\n", command.len()).into_bytes();
    for arg in command {
        let arg = arg.as_ref();
        out.extend_from_slice(format!("${}\r\n", arg.len()).as_bytes());
        out.extend_from_slice(arg);
        out.extend_from_slice(b"\r\n");
    }
    out
}

fn malformed(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}

fn read_reply(reader: &mut impl BufRead) -> io::Result<Reply> {
    let line = read_line(reader)?;
    let Some((&tag, rest)) = line.split_first() else {
        return Err(malformed("an empty line where a reply should begin"));
    };
    let text = || String::from_utf8_lossy(rest).into_owned();
    match tag {
        b'+' => Ok(Reply::Simple(text())),
        b'-' => Ok(Reply::Error(text())),
        b':' => Ok(Reply::Integer(parse_integer(rest)?)),
        b'$' => read_bulk(reader, parse_integer(rest)?),
        b'*' => read_array(reader, parse_integer(rest)?),
        _ => Err(malformed(format!("unknown reply: {}", line.escape_ascii()))),
    }
}

fn read_line(reader: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    reader.read_until(b'\n', &mut line)?;
    if line.is_empty() {
        let text = "the server closed the connection";
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, text));
    }
    if !line.ends_with(b"\r\n") {
        return Err(malformed("a line that does not end in CR LF"));
    }
    line.truncate(line.len() - 2);
    Ok(line)
}

fn read_bulk(reader: &mut impl BufRead, len: i64) -> io::Result<Reply> {
    if len == -1 {
        return Ok(Reply::Nil);
    }
    let Ok(len @ ..=MAX_BULK_BYTES) = usize::try_from(len) else {
        return Err(malformed("a bulk string of impossible length"));
    };
    let mut bytes = vec![0; len + 2];
    reader.read_exact(&mut bytes)?;
    if !bytes.ends_with(b"\r\n") {
        return Err(malformed("a bulk string that does not end in CR LF"));
    }
    bytes.truncate(len);
    Ok(Reply::Bulk(bytes))
}

fn read_array(reader: &mut impl BufRead, len: i64) -> io::Result<Reply> {
    let elements = (0..len).map(|_| read_reply(reader));
    match len {
        -1 => Ok(Reply::Nil),
        0.. => Ok(Reply::Array(elements.collect::<io::Result<_>>()?)),
        _ => Err(malformed("an array of impossible length")),
    }
}

fn parse_integer(digits: &[u8]) -> io::Result<i64> {
    let text = String::from_utf8_lossy(digits);
    let number = text.parse().ok();
    number.ok_or_else(|| malformed(format!("not a number: {text:?}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(bytes: &[u8]) -> io::Result<Reply> {
        read_reply(&mut &bytes[..])
    }

    #[test]
    fn every_type_of_reply_is_read() {
        assert_eq!(parse(b"+OK\r\n").unwrap(), Reply::ok());
        assert_eq!(
            parse(b"-ERR no\r\n").unwrap(),
            Reply::Error("ERR no".into())
        );
        assert_eq!(parse(b":-42\r\n").unwrap(), Reply::Integer(-42));
        assert_eq!(parse(b"$4\r\na\r\nb\r\n").unwrap(), Reply::bulk("a\r\nb"));
        assert_eq!(parse(b"$-1\r\n").unwrap(), Reply::Nil);
        assert_eq!(
            parse(b"*2\r\n:1\r\n*1\r\n$0\r\n\r\n").unwrap(),
            Reply::Array(vec![Reply::Integer(1), Reply::Array(vec![Reply::bulk("")])])
        );
    }

    #[test]
    fn malformed_replies_are_errors() {
        for bytes in [
            &b""[..],
            b"OK\r\n",
            b"+OK\n",
            b"+OK",
            b":1x\r\n",
            b"$3\r\nab\r\n",
            b"$-2\r\n",
            b"$99999999999\r\n",
            b"*-2\r\n",
            b"*2\r\n:1\r\n",
        ] {
            assert!(parse(bytes).is_err(), "{}", bytes.escape_ascii());
        }
    }

    #[test]
    fn a_command_is_an_array_of_bulk_strings() {
        assert_eq!(encode(&["GET", "a b"]), b"*2\r\n$3\r\nGET\r\n$3\r\na b\r\n");
    }
}
