//! The load generator's connections to one node. Requests are pipelined, and each connection has a thread that reads the
//! replies.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use trilith_tests::client::{ReplyReader, encode};
use trilith_tests::{Client, Reply};

use super::keys::{Keys, key_name};
use crate::router::fetch_leaders;

/// A reply that takes longer fails the connection.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// A write in flight.
#[derive(Clone, Copy)]
pub struct Request {
    pub key: u32,
    pub write: u32,
    /// The scheduled send time.
    pub due: Instant,
    /// The phase in which the request was created.
    pub phase: usize,
    pub redirects: u8,
}

/// The connection pool for one node.
pub struct Node {
    pub address: SocketAddr,
    pub connections: Vec<Connection>,
    /// Whether the pool was closed, so that its reader threads must not reconnect.
    pub is_closed: AtomicBool,
}

/// A pipelined connection and its pending requests.
pub struct Connection {
    writer: Mutex<Option<TcpStream>>,
    /// Requests that await a reply, in send order.
    pending: Mutex<VecDeque<Request>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Node {
    pub fn new(address: SocketAddr, connections: usize) -> Self {
        let connection = |_| Connection {
            writer: Mutex::new(None),
            pending: Mutex::new(VecDeque::new()),
        };
        Self {
            address,
            connections: (0..connections).map(connection).collect(),
            is_closed: AtomicBool::new(false),
        }
    }

    /// Closes all connections permanently.
    pub fn close(&self) {
        self.is_closed.store(true, Relaxed);
        for connection in &self.connections {
            connection.shut_down();
        }
    }

    /// Returns the phase of the oldest pending request.
    pub fn oldest_phase(&self) -> Option<usize> {
        let oldest = |connection: &Connection| {
            lock(&connection.pending)
                .iter()
                .map(|request| request.phase)
                .min()
        };
        self.connections.iter().filter_map(oldest).min()
    }

    /// Whether no request is pending.
    pub fn is_idle(&self) -> bool {
        self.connections
            .iter()
            .all(|connection| lock(&connection.pending).is_empty())
    }
}

impl Connection {
    /// Connects and sends CLUSTER SLOTS, so that the node treats the client as cluster-aware.
    pub fn open(&self, address: SocketAddr) -> io::Result<ReplyReader> {
        let mut client = Client::connect(address)?;
        fetch_leaders(&mut client)?;
        client.set_timeout(REPLY_TIMEOUT)?;
        let (writer, replies) = client.split();
        *lock(&self.writer) = Some(writer);
        Ok(replies)
    }

    /// Sends requests, or returns them as the error if the connection is down.
    pub fn send(&self, keys: &Keys, requests: Vec<Request>) -> Result<(), Vec<Request>> {
        let mut writer = lock(&self.writer);
        let Some(stream) = &mut *writer else {
            return Err(requests);
        };
        let bytes: Vec<u8> = requests
            .iter()
            .flat_map(|request| {
                let value = keys.value(request.key, request.write);
                encode(&[b"SET".to_vec(), key_name(request.key), value])
            })
            .collect();
        // Queue the requests before writing, because the replies may arrive immediately.
        lock(&self.pending).extend(requests);
        if stream.write_all(&bytes).is_err() {
            // The reader thread will detect the shutdown, and fail the pending requests.
            let _ = stream.shutdown(Shutdown::Both);
        }
        Ok(())
    }

    /// Returns the next reply with its request, or `None` on a timeout with no request pending. An error ends the
    /// connection.
    pub fn receive(&self, replies: &mut ReplyReader) -> io::Result<Option<(Request, Reply)>> {
        match replies.receive() {
            Ok(reply) => {
                let oldest = lock(&self.pending).pop_front();
                let request = oldest.ok_or_else(|| io::Error::other("a reply to nothing"))?;
                Ok(Some((request, reply)))
            }
            Err(error) if is_timeout(&error) && lock(&self.pending).is_empty() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Closes the connection, and returns the pending requests.
    pub fn close(&self) -> Vec<Request> {
        let mut writer = lock(&self.writer);
        if let Some(stream) = writer.take() {
            let _ = stream.shutdown(Shutdown::Both);
        }
        lock(&self.pending).drain(..).collect()
    }

    fn shut_down(&self) {
        if let Some(stream) = &*lock(&self.writer) {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut
    )
}
