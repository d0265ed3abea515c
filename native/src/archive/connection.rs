//! A blocking connection that sends many commands before it reads their replies.

use std::io::{self, Read, Write};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use trilith::archive::aof::encode;
use trilith::command::Reply;

use crate::operate::Link;
use crate::resp::read_reply;

pub const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// A server whose disk is slow may take its time over a large batch.
pub const ANSWER_LIMIT: Duration = Duration::from_secs(120);
/// The longest line that is waited for.
const LINE_BYTES_MAX: usize = 64 << 10;

/// See the module.
pub struct Connection<L = Link> {
    pub link: L,
    input: BytesMut,
}

/// The error for bytes or a reply that cannot be.
pub fn unexpected(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.into())
}

impl<L: Read + Write> Connection<L> {
    pub fn new(link: L) -> Self {
        Self {
            link,
            input: BytesMut::new(),
        }
    }

    /// Sends one command.
    pub fn send(&mut self, words: &[impl AsRef<[u8]>]) -> io::Result<()> {
        let mut request = Vec::new();
        encode::command(&mut request, words);
        self.link.write_all(&request)
    }

    /// Sends one command and reads its reply.
    pub fn ask(&mut self, words: &[impl AsRef<[u8]>]) -> io::Result<Reply> {
        self.send(words)?;
        self.reply()
    }

    /// The next reply.
    pub fn reply(&mut self) -> io::Result<Reply> {
        loop {
            if let Some((reply, len)) = read_reply(&self.input).map_err(unexpected)? {
                self.input.advance(len);
                return Ok(reply);
            }
            self.fill()?;
        }
    }

    /// The next line that is not empty, without its end.
    pub fn line(&mut self) -> io::Result<String> {
        while self.input.len() < LINE_BYTES_MAX || self.input.contains(&b'\n') {
            match self.input.iter().position(|&byte| byte == b'\n') {
                None => self.fill()?,
                Some(0) => self.input.advance(1),
                Some(end) => {
                    return Ok(String::from_utf8_lossy(
                        self.input.split_to(end + 1).trim_ascii_end(),
                    )
                    .into());
                }
            }
        }
        Err(unexpected("reply line is too long"))
    }

    /// The next bytes as they are: at least one, and at most `bytes_max`.
    pub fn bytes(&mut self, bytes_max: u64) -> io::Result<Bytes> {
        while self.input.is_empty() {
            self.fill()?;
        }
        let len = bytes_max.min(self.input.len() as u64);
        Ok(self.input.split_to(len as usize).freeze())
    }

    fn fill(&mut self) -> io::Result<()> {
        let mut piece = [0; 64 * 1024];
        match self.link.read(&mut piece) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(len) => self.input.extend_from_slice(&piece[..len]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}
