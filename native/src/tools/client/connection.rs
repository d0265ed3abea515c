//! A blocking RESP connection that supports pipelining.

use std::io::{self, Read, Write};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use trilith_redis::archive::aof::encode;
use trilith_redis::command::Reply;

use super::Link;
use crate::resp::read_reply;

pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Generous, because a server with a slow disk can take long to execute a large batch.
pub const REPLY_TIMEOUT: Duration = Duration::from_secs(120);
const MAX_LINE_BYTES: usize = 64 << 10;

/// A stream to a server, with a buffer of unparsed input.
pub struct Connection<L = Link> {
    pub link: L,
    input: BytesMut,
}

/// Builds the error for malformed input or an unexpected reply.
pub fn protocol_error(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}

impl<L: Read + Write> Connection<L> {
    pub fn new(link: L) -> Self {
        Self {
            link,
            input: BytesMut::new(),
        }
    }

    pub fn send(&mut self, args: &[impl AsRef<[u8]>]) -> io::Result<()> {
        let mut request = Vec::new();
        encode::command(&mut request, args);
        self.link.write_all(&request)
    }

    /// Sends one command and reads its reply.
    pub fn request(&mut self, args: &[impl AsRef<[u8]>]) -> io::Result<Reply> {
        self.send(args)?;
        self.read_reply()
    }

    pub fn read_reply(&mut self) -> io::Result<Reply> {
        loop {
            if let Some((reply, len)) = read_reply(&self.input).map_err(protocol_error)? {
                self.input.advance(len);
                return Ok(reply);
            }
            self.fill()?;
        }
    }

    /// Reads the next non-empty line, without its line terminator.
    pub fn read_line(&mut self) -> io::Result<String> {
        while self.input.len() < MAX_LINE_BYTES || self.input.contains(&b'\n') {
            match self.input.iter().position(|&byte| byte == b'\n') {
                None => self.fill()?,
                Some(0) => self.input.advance(1),
                Some(end) => {
                    let line = self.input.split_to(end + 1);
                    return Ok(String::from_utf8_lossy(line.trim_ascii_end()).into());
                }
            }
        }
        Err(protocol_error("reply line is too long"))
    }

    /// Reads raw bytes: at least one, and at most `max_bytes`.
    pub fn read_bytes(&mut self, max_bytes: u64) -> io::Result<Bytes> {
        while self.input.is_empty() {
            self.fill()?;
        }
        let len = max_bytes.min(self.input.len() as u64);
        Ok(self.input.split_to(len as usize).freeze())
    }

    fn fill(&mut self) -> io::Result<()> {
        let mut buffer = [0; 64 * 1024];
        match self.link.read(&mut buffer) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(len) => self.input.extend_from_slice(&buffer[..len]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}
