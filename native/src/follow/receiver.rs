//! Receives what the source pushes, commands or events, on a thread of its own.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use bytes::Bytes;
use trilith::command::Reply;

use super::source::words_of;
use super::spool::Spool;
use super::{Outcome, Trouble};
use crate::archive::connection::{Connection, unexpected};
use crate::resp::read_reply;

/// What is applied at a time.
const ROUND_BYTES: usize = 256 << 10;
/// How long a round waits for its first byte.
const ROUND_PATIENCE: Duration = Duration::from_millis(5);
const ACKNOWLEDGE_EVERY: Duration = Duration::from_millis(200);
/// A primary pings its replicas every 10 s, and each mark makes an event.
const SILENCE_LIMIT: Duration = Duration::from_secs(120);

/// What a replica's connection has besides the messages.
pub struct Replication {
    /// Takes the snapshot that comes first, if one does.
    pub snapshot: Option<Spool>,
    /// The offset to acknowledge.
    pub applied: Arc<AtomicU64>,
}

/// The reading end. Dropping it ends the thread and closes the connection.
pub struct Receiver {
    spool: Spool,
    input: Vec<u8>,
    heard_at: Option<Instant>,
}

impl Receiver {
    pub fn start(connection: Connection, spool: Spool, replication: Option<Replication>) -> Self {
        let writer = spool.clone();
        std::thread::spawn(move || {
            if let Err(why) = receive(connection, &writer, replication) {
                writer.close(why);
            }
        });
        Self {
            spool,
            input: Vec::new(),
            heard_at: None,
        }
    }

    /// The next messages, each as its words and its length in bytes; none if none come within a moment.
    pub fn messages(&mut self) -> Outcome<Vec<(Vec<Bytes>, u64)>> {
        self.try_messages().map_err(Trouble::of_source)
    }

    /// Fails if nothing has come for too long, although something is expected.
    pub fn check_alive(&mut self) -> Outcome<()> {
        match self.heard_at.get_or_insert_with(Instant::now).elapsed() < SILENCE_LIMIT {
            true => Ok(()),
            false => Err(Trouble::of_source(ErrorKind::TimedOut)),
        }
    }

    fn try_messages(&mut self) -> io::Result<Vec<(Vec<Bytes>, u64)>> {
        // A long message is parsed anew each time, so the steps grow with it.
        let more = self
            .spool
            .read(ROUND_BYTES.max(self.input.len()), ROUND_PATIENCE)?;
        if !more.is_empty() {
            self.heard_at = None;
        }
        self.input.extend(more);
        let (mut messages, mut at) = (Vec::new(), 0);
        while let Some((message, len)) = read_reply(&self.input[at..]).map_err(unexpected)? {
            let Reply::Array(words) = message else {
                return Err(unexpected("expected a RESP array"));
            };
            messages.push((words_of(words), len as u64));
            at += len;
        }
        self.input.drain(..at);
        Ok(messages)
    }
}

fn receive(
    mut connection: Connection,
    spool: &Spool,
    mut replication: Option<Replication>,
) -> io::Result<()> {
    if let Some(snapshot) = replication
        .as_mut()
        .and_then(|replication| replication.snapshot.take())
    {
        if let Err(why) = super::snapshot::receive(&mut connection, &snapshot) {
            let kind = why.kind();
            snapshot.close(why);
            return Err(kind.into());
        }
        snapshot.close(unexpected("the snapshot is truncated"));
    }
    connection.link.set_read_timeout(ACKNOWLEDGE_EVERY)?;
    let mut due = Instant::now();
    while !spool.is_abandoned() {
        if let Some(replication) = &replication
            && Instant::now() >= due
        {
            // Never 0: that is the offset of a source without writes, whose FAILOVER would choose this replica.
            connection.send(&[
                "REPLCONF",
                "ACK",
                &replication.applied.load(Relaxed).max(1).to_string(),
            ])?;
            due = Instant::now() + ACKNOWLEDGE_EVERY;
        }
        match connection.bytes(u64::MAX) {
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
            bytes => spool.write(&bytes?)?,
        }
    }
    Ok(())
}
