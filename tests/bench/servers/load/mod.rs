//! The load generator for comparisons between servers: one thread, and one batch in flight on each connection.
//!
//! It must stay cheaper than the servers: a round trip takes one write and usually one read.

mod batch;
pub mod catalog;
mod replies;

use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use mio::event::Event;
use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};
use trilith_tests::{Client, Reply};

use crate::metrics::Latencies;
pub use batch::MAX_ITEMS;
use batch::{ItemOrder, RequestBatch, Values};
use catalog::Workload;
use replies::ReplyCounter;

pub const CONNECTIONS: usize = 50;

const FILL_ITERATIONS_PER_BATCH: usize = 32;
const READ_BYTES: usize = 64 << 10;
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// The results of one run, as the clients measured them.
pub struct Measurement {
    pub commands: u64,
    pub elapsed: Duration,
    /// Round-trip times of whole batches.
    pub latencies: Latencies,
}

/// The clients of one workload on one server.
pub struct Load {
    clients: Clients,
    batch: RequestBatch,
    values: Values,
}

impl Load {
    /// Spreads the connections evenly over `addresses`, and writes the workload's data set.
    pub fn prepare(addresses: &[SocketAddr], workload: &Workload, keys: u64) -> io::Result<Self> {
        let mut sha = String::new();
        if let Some(script) = workload.script {
            for &address in addresses {
                sha = load_script(address, script)?;
            }
        }
        let items = keys.div_ceil(workload.keys_per_item);
        let mut clients = Clients::connect(addresses)?;
        let mut values = Values::new(items);
        let mut fill = RequestBatch::new(workload.fill, FILL_ITERATIONS_PER_BATCH, items, &sha)?;
        let batches = items.div_ceil(FILL_ITERATIONS_PER_BATCH as u64);
        clients.run(&mut fill, &mut values, ItemOrder::Sequential, |sent, _| {
            sent < batches
        })?;
        Ok(Self {
            clients,
            batch: RequestBatch::new(
                workload.iteration,
                workload.iterations_per_batch,
                items,
                &sha,
            )?,
            values,
        })
    }

    /// Sends batches for `duration`, at least one, and waits for the last replies.
    pub fn run(&mut self, duration: Duration) -> io::Result<Measurement> {
        let has_more = |sent, elapsed| sent == 0 || elapsed < duration;
        self.clients.run(
            &mut self.batch,
            &mut self.values,
            ItemOrder::Random,
            has_more,
        )
    }
}

/// Loads a script, and returns its SHA-1 digest.
fn load_script(address: SocketAddr, script: &str) -> io::Result<String> {
    match Client::connect(address)?.call(&["SCRIPT", "LOAD", script])? {
        Reply::Bulk(sha) => Ok(String::from_utf8_lossy(&sha).into_owned()),
        other => Err(io::Error::other(format!(
            "unexpected reply to SCRIPT LOAD: {other:?}"
        ))),
    }
}

struct Clients {
    poll: Poll,
    /// The connections, indexed by poll token.
    connections: Vec<Connection>,
}

impl Clients {
    fn connect(addresses: &[SocketAddr]) -> io::Result<Self> {
        let poll = Poll::new()?;
        let mut connections = Vec::new();
        for address in addresses.iter().cycle().take(CONNECTIONS) {
            let stream = std::net::TcpStream::connect(address)?;
            stream.set_nodelay(true)?;
            stream.set_nonblocking(true)?;
            let mut stream = TcpStream::from_std(stream);
            let interest = Interest::READABLE | Interest::WRITABLE;
            poll.registry()
                .register(&mut stream, Token(connections.len()), interest)?;
            connections.push(Connection {
                stream,
                unsent: Vec::new(),
                replies: ReplyCounter::default(),
                sent_at: None,
            });
        }
        Ok(Self { poll, connections })
    }

    /// Keeps every connection busy while `has_more` holds for the number of batches sent and the time elapsed.
    fn run(
        &mut self,
        batch: &mut RequestBatch,
        values: &mut Values,
        order: ItemOrder,
        has_more: impl Fn(u64, Duration) -> bool,
    ) -> io::Result<Measurement> {
        let mut events = Events::with_capacity(CONNECTIONS);
        let mut buffer = vec![0; READ_BYTES];
        let mut latencies = Latencies::new();
        let commands = batch.commands();
        let mut sent = 0;
        let start = Instant::now();
        // Returns the number of batches sent: 0 or 1.
        let mut send_next = |connection: &mut Connection, now: Instant| -> io::Result<usize> {
            if !has_more(sent, now - start) {
                return Ok(0);
            }
            sent += 1;
            connection.send(batch.update(values, order), commands, now)?;
            Ok(1)
        };
        let mut in_flight = 0;
        for connection in &mut self.connections {
            in_flight += send_next(connection, Instant::now())?;
        }
        while in_flight > 0 {
            match self.poll.poll(&mut events, Some(REPLY_TIMEOUT)) {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                other => other?,
            }
            if events.is_empty() {
                let text = format!("no reply within {REPLY_TIMEOUT:?}");
                return Err(io::Error::new(ErrorKind::TimedOut, text));
            }
            for event in &events {
                let connection = &mut self.connections[event.token().0];
                if let Some(sent_at) = connection.advance(event, &mut buffer)? {
                    let now = Instant::now();
                    latencies.record(now - sent_at);
                    in_flight = in_flight - 1 + send_next(connection, now)?;
                }
            }
        }
        Ok(Measurement {
            commands: sent * commands,
            elapsed: start.elapsed(),
            latencies,
        })
    }
}

struct Connection {
    stream: TcpStream,
    /// The part of the batch that did not fit into the socket's buffer.
    unsent: Vec<u8>,
    replies: ReplyCounter,
    /// Set while a batch is in flight.
    sent_at: Option<Instant>,
}

impl Connection {
    fn send(&mut self, requests: &[u8], commands: u64, now: Instant) -> io::Result<()> {
        self.sent_at = Some(now);
        self.replies.add_expected(commands);
        let written = write_until_full(&mut self.stream, requests)?;
        self.unsent.extend_from_slice(&requests[written..]);
        Ok(())
    }

    /// Handles a readiness event. If the event completes the batch, returns the batch's send time.
    fn advance(&mut self, event: &Event, buffer: &mut [u8]) -> io::Result<Option<Instant>> {
        let written = write_until_full(&mut self.stream, &self.unsent)?;
        self.unsent.drain(..written);
        if event.is_readable() {
            self.receive(buffer)?;
        }
        if event.is_read_closed() {
            return Err(io::Error::other("the server closed a connection"));
        }
        Ok(self.sent_at.take_if(|_| self.replies.is_complete()))
    }

    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        loop {
            let read = match self.stream.read(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                other => other?,
            };
            self.replies.feed(&buffer[..read])?;
            // With epoll, a short read has emptied the socket, and more data causes another event.
            if read < buffer.len() {
                return Ok(());
            }
        }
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
