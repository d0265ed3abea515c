//! Receives the commands or events that the source pushes, on a dedicated thread.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use bytes::Bytes;
use trilith_redis::command::Reply;

use super::source::bulk_strings;
use super::spool::Spool;
use super::{FollowError, FollowResult};
use crate::resp::read_reply;
use crate::tools::client::connection::{Connection, protocol_error};

/// The number of bytes that one call of `messages` reads from the spool.
const READ_BYTES: usize = 256 << 10;
/// How long a call of `messages` waits for its first byte.
const POLL_TIMEOUT: Duration = Duration::from_millis(5);
const ACK_INTERVAL: Duration = Duration::from_millis(200);
/// A healthy source is never silent for this long: a primary pings its replicas every 10 s, and each barrier produces an
/// event.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// The additional state of a PSYNC connection.
pub struct PsyncState {
    /// Receives the initial snapshot, if the source sends one.
    pub snapshot: Option<Spool>,
    /// The offset to acknowledge.
    pub applied: Arc<AtomicU64>,
}

/// The consumer of the source's messages. Dropping it stops the thread and closes the connection.
pub struct Receiver {
    spool: Spool,
    input: Vec<u8>,
    idle_since: Option<Instant>,
}

impl Receiver {
    pub fn start(connection: Connection, spool: Spool, replication: Option<PsyncState>) -> Self {
        let writer = spool.clone();
        std::thread::spawn(move || {
            if let Err(error) = receive(connection, &writer, replication) {
                writer.close(error);
            }
        });
        Self {
            spool,
            input: Vec::new(),
            idle_since: None,
        }
    }

    /// Returns the next messages, each as its arguments and its length in bytes. The list is empty if none arrive promptly.
    pub fn messages(&mut self) -> FollowResult<Vec<(Vec<Bytes>, u64)>> {
        self.try_messages().map_err(FollowError::source_io)
    }

    /// Fails if nothing has been received for `IDLE_TIMEOUT`.
    pub fn check_alive(&mut self) -> FollowResult<()> {
        match self.idle_since.get_or_insert_with(Instant::now).elapsed() < IDLE_TIMEOUT {
            true => Ok(()),
            false => Err(FollowError::source_io(ErrorKind::TimedOut)),
        }
    }

    fn try_messages(&mut self) -> io::Result<Vec<(Vec<Bytes>, u64)>> {
        // An incomplete message is parsed from its start each time, so the read size grows with it.
        let max_bytes = READ_BYTES.max(self.input.len());
        let bytes = self.spool.read(max_bytes, POLL_TIMEOUT)?;
        if !bytes.is_empty() {
            self.idle_since = None;
        }
        self.input.extend(bytes);
        let (mut messages, mut at) = (Vec::new(), 0);
        while let Some((message, len)) = read_reply(&self.input[at..]).map_err(protocol_error)? {
            let Reply::Array(items) = message else {
                return Err(protocol_error("expected a RESP array"));
            };
            messages.push((bulk_strings(items), len as u64));
            at += len;
        }
        self.input.drain(..at);
        Ok(messages)
    }
}

fn receive(
    mut connection: Connection,
    spool: &Spool,
    mut replication: Option<PsyncState>,
) -> io::Result<()> {
    if let Some(replication) = &mut replication
        && let Some(snapshot) = replication.snapshot.take()
    {
        if let Err(error) = super::snapshot::receive(&mut connection, &snapshot) {
            let kind = error.kind();
            snapshot.close(error);
            return Err(kind.into());
        }
        snapshot.close(protocol_error("the snapshot is truncated"));
    }
    connection.link.set_read_timeout(ACK_INTERVAL)?;
    let mut next_ack = Instant::now();
    while !spool.is_abandoned() {
        if let Some(replication) = &replication
            && Instant::now() >= next_ack
        {
            // Never acknowledge 0: that is the offset of a source without writes, whose FAILOVER would choose this replica.
            let offset = replication.applied.load(Relaxed).max(1);
            connection.send(&["REPLCONF", "ACK", &offset.to_string()])?;
            next_ack = Instant::now() + ACK_INTERVAL;
        }
        match connection.read_bytes(u64::MAX) {
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
            bytes => spool.write(&bytes?)?,
        }
    }
    Ok(())
}
