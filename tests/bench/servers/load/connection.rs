//! One non-blocking, pipelined connection, which matches replies to requests.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::time::{Duration, Instant};

use mio::event::Event;
use mio::net::TcpStream;
use mio::{Interest, Poll, Token};
use trilith_tests::Client;
use trilith_tests::client::encode;

use super::Call;
use super::replies::ReplyCounter;
use super::routing::CLUSTER_SLOTS;

pub struct Connection {
    stream: TcpStream,
    /// Requests that were queued, or did not fit into the socket's buffer.
    unsent: Vec<u8>,
    /// The requests that await replies, oldest first. `None` is the handshake.
    pending: VecDeque<Option<Call>>,
    /// The replies to the oldest pending request.
    replies: ReplyCounter,
    /// When a timeout check first found a reply outstanding. Sending and receiving thus never read the clock.
    waiting_since: Option<Instant>,
}

impl Connection {
    pub fn new(socket: Client, poll: &Poll, token: Token) -> io::Result<Self> {
        let (stream, _) = socket.split();
        stream.set_nonblocking(true)?;
        let mut stream = TcpStream::from_std(stream);
        let interest = Interest::READABLE | Interest::WRITABLE;
        poll.registry().register(&mut stream, token, interest)?;
        Ok(Self {
            stream,
            unsent: Vec::new(),
            pending: VecDeque::new(),
            replies: ReplyCounter::default(),
            waiting_since: None,
        })
    }

    /// Queues CLUSTER SLOTS, after which the node treats the connection as cluster-aware. The reply is discarded.
    pub fn enqueue_handshake(&mut self) {
        self.unsent.extend(encode(&CLUSTER_SLOTS));
        self.pending.push_back(None);
    }

    /// Registers a call as pending, and queues its bytes. If it has no bytes, the caller must [`write`](Self::write) them.
    pub fn enqueue(&mut self, call: Call) {
        self.unsent.extend_from_slice(&call.bytes);
        self.pending.push_back(Some(call));
    }

    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let written = match self.unsent.is_empty() {
            true => write_until_full(&mut self.stream, bytes)?,
            false => 0,
        };
        self.unsent.extend_from_slice(&bytes[written..]);
        Ok(())
    }

    pub fn flush(&mut self) -> io::Result<()> {
        let written = write_until_full(&mut self.stream, &self.unsent)?;
        self.unsent.drain(..written);
        Ok(())
    }

    /// Handles a readiness event, and moves the calls that it completes to `completed`.
    pub fn handle_event(
        &mut self,
        event: &Event,
        buffer: &mut [u8],
        completed: &mut VecDeque<Call>,
    ) -> io::Result<()> {
        while event.is_readable() || event.is_read_closed() {
            let read = match self.stream.read(buffer) {
                Ok(0) => return Err(io::Error::other("the server closed the connection")),
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                other => other?,
            };
            self.receive(&buffer[..read], completed)?;
            // With epoll, a short read has emptied the socket, and more data causes another event.
            if read < buffer.len() && !event.is_read_closed() {
                break;
            }
        }
        self.flush()
    }

    fn receive(&mut self, mut bytes: &[u8], completed: &mut VecDeque<Call>) -> io::Result<()> {
        self.waiting_since = None;
        while !bytes.is_empty() {
            if self.replies.is_complete()
                && let Some(next) = self.pending.front()
            {
                let commands = next.as_ref().map_or(1, |call| call.commands);
                self.replies.add_expected(commands);
            }
            bytes = self.replies.feed(bytes)?;
            if self.replies.is_complete() {
                let error = self.replies.error.take();
                if let Some(Some(call)) = self.pending.pop_front() {
                    completed.push_back(Call { error, ..call });
                }
            }
        }
        Ok(())
    }

    pub fn check_timeout(&mut self, now: Instant, timeout: Duration) -> io::Result<()> {
        if self.pending.is_empty() || now - *self.waiting_since.get_or_insert(now) <= timeout {
            return Ok(());
        }
        let text = format!("no reply within {timeout:?}");
        Err(io::Error::new(ErrorKind::TimedOut, text))
    }

    /// Closes the connection, and returns the calls that were pending.
    pub fn into_calls(self) -> impl Iterator<Item = Call> {
        self.pending.into_iter().flatten()
    }
}

/// Writes until the socket would block, and returns the number of bytes written.
fn write_until_full(stream: &mut TcpStream, bytes: &[u8]) -> io::Result<usize> {
    let mut written = 0;
    while written < bytes.len() {
        match stream.write(&bytes[written..]) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => break,
            other => written += other?,
        }
    }
    Ok(written)
}
