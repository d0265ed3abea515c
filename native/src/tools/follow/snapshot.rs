//! Loads the RDB snapshot of a full synchronisation while it is still being received.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::time::Duration;

use bytes::Bytes;
use trilith::{Error, ErrorKind, Object, Reader};
use trilith_cluster::restore::{Options, Progress, Sink, load_rdb};
use trilith_redis::command::{Command, Reply};

use super::copier::{check_accepted, long_key_label, now_ms};
use super::spool::Spool;
use super::{Copier, FollowError, FollowResult};
use crate::block_on;
use crate::tools::client::connection::{Connection, protocol_error};
use crate::tools::client::describe_io_error;
use crate::tools::client::server_sink::{PendingBatch, ServerSink};

/// Several batches are pipelined, so that the target never waits for the next one.
const MAX_BATCHES_IN_FLIGHT: usize = 4;

/// Copies the source's snapshot to `spool`.
pub fn receive(connection: &mut Connection, spool: &Spool) -> io::Result<()> {
    read_framed(connection, |bytes, may_be_delimiter| {
        // A dropped reader means that the load has failed, unless only the closing delimiter remains.
        if spool.is_abandoned() && !may_be_delimiter {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        spool.write(bytes)
    })
}

/// Reads a snapshot that is prefixed by its length or, from a diskless source, enclosed in two equal delimiters. `accept`
/// receives each piece, including the closing delimiter, and whether the piece is short enough to be part of it.
pub(super) fn read_framed(
    connection: &mut Connection<impl Read + Write>,
    mut accept: impl FnMut(&[u8], bool) -> io::Result<()>,
) -> io::Result<()> {
    let header = connection.read_line()?;
    let delimiter = header.strip_prefix("$EOF:").map(str::as_bytes);
    let digits = header.strip_prefix('$');
    let length = digits.and_then(|digits| digits.parse().ok());
    let length = length.or(delimiter.map(|_| u64::MAX));
    let mut remaining = length.ok_or_else(|| protocol_error(&header))?;
    let mut tail = Vec::new();
    // The source sends nothing after the closing delimiter until it receives an acknowledgement.
    while remaining > 0 && delimiter != Some(&tail[..]) {
        let bytes = connection.read_bytes(remaining)?;
        remaining -= bytes.len() as u64;
        tail.extend_from_slice(&bytes);
        tail.drain(..tail.len().saturating_sub(delimiter.map_or(0, <[u8]>::len)));
        accept(&bytes, bytes.len() <= tail.len())?;
    }
    Ok(())
}

/// Loads the snapshot in `spool` into the target.
pub fn load(spool: Spool, copier: &mut Copier<'_>) -> FollowResult<()> {
    let total_keys = copier.source.databases()?.values().sum();
    let run = &mut *copier.run;
    let options = Options {
        skip_unsupported: run.args.skip_unsupported,
        until: None,
        now_ms: now_ms(),
    };
    let mut sink = PipelinedSink {
        target: &mut copier.target,
        in_flight: VecDeque::new(),
        error: None,
    };
    run.output.copy_progress(0, total_keys);
    let progress = |progress: Progress| run.output.copy_progress(progress.items, total_keys);
    let (reader, object) = (SpoolReader(spool), Object::Archive("snapshot".into()));
    let loaded = block_on(load_rdb(reader, object, options, &mut sink, progress));
    let report = loaded.map_err(|error| sink.error.take().unwrap_or_else(|| classify(&error)))?;
    sink.drain_to(0)?;
    let is_truncated = copier.target.may_have_truncated();
    if is_truncated.map_err(FollowError::target_io)? {
        let (message, hint) = (ServerSink::TRUNCATED, ServerSink::TRUNCATED_HINT);
        return Err(FollowError::fatal(message, hint));
    }
    if report.lost > 0 {
        // Without --skip-unsupported, the loader itself fails on all unsupported data except keys that are too long.
        if !copier.run.args.skip_unsupported {
            return Err(FollowError::unsupported(&long_key_label()));
        }
        copier.run.state_file.state.incomplete = true;
    }
    for (label, count) in report.skipped() {
        copier.record_skipped(label, count);
    }
    copier.load_libraries(&report.libraries)
}

fn classify(error: &Error) -> FollowError {
    let message = format!("cannot load the source's snapshot: {error}");
    match error.kind() {
        ErrorKind::Invalid => FollowError::unsupported(&error.to_string()),
        ErrorKind::Failed => FollowError::Transient(message),
        _ => FollowError::fatal(message, "try --scan, or upgrade Trilith"),
    }
}

/// A reader of a snapshot of unknown length. Suits only the RDB reader, which reads in order and accepts short reads.
#[derive(Clone)]
struct SpoolReader(Spool);

impl Reader for SpoolReader {
    fn len(&self) -> u64 {
        u64::MAX
    }

    fn read_now(&self, _offset: u64, _len: u32) -> Option<trilith::Result<Bytes>> {
        None
    }

    async fn read_at(&self, _offset: u64, len: u32) -> trilith::Result<Bytes> {
        // The receiver closes the spool if the source times out.
        let read = self.0.read(len as usize, Duration::MAX);
        read.map(Bytes::from).map_err(|error| {
            let kind = match error.kind() {
                io::ErrorKind::InvalidData => ErrorKind::Corrupt,
                _ => ErrorKind::Failed,
            };
            Error::new(kind, "receiving", describe_io_error(&error))
        })
    }
}

/// A sink that returns success before the target has replied. This is safe because loading a snapshot uses no replies.
struct PipelinedSink<'a> {
    target: &'a mut ServerSink,
    in_flight: VecDeque<PendingBatch>,
    error: Option<FollowError>,
}

impl PipelinedSink<'_> {
    fn push(&mut self, batch: &[Command]) -> FollowResult<()> {
        self.in_flight
            .push_back(self.target.send(batch).map_err(FollowError::target_io)?);
        self.drain_to(MAX_BATCHES_IN_FLIGHT)
    }

    fn drain_to(&mut self, max_in_flight: usize) -> FollowResult<()> {
        while self.in_flight.len() > max_in_flight
            && let Some(sent) = self.in_flight.pop_front()
        {
            check_accepted(&self.target.receive(sent).map_err(FollowError::target_io)?)?;
        }
        Ok(())
    }
}

impl Sink for PipelinedSink<'_> {
    async fn run(&mut self, batch: Vec<Command>) -> trilith::Result<Vec<Reply>> {
        self.error = self.push(&batch).err();
        match self.error {
            None => Ok(vec![Reply::OK; batch.len()]),
            Some(_) => Err(Error::new(
                ErrorKind::Failed,
                "loading",
                "writing to the target failed",
            )),
        }
    }
}
