//! The snapshot of a full synchronization, which is loaded while it still arrives.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::time::Duration;

use bytes::Bytes;
use trilith::command::{Command, Reply};
use trilith::restore::{Options, Progress, Sink, load_rdb};
use trilith::{Error, ErrorKind, Object, Reader};

use super::copier::{check_accepted, long_key, now_ms};
use super::spool::Spool;
use super::{Copier, Outcome, Trouble};
use crate::archive::connection::{Connection, unexpected};
use crate::archive::live::{Live, Sent};
use crate::block_on;
use crate::operate::in_words;

/// Batches that are sent before the oldest is answered, so that the target never waits for the next.
const BATCHES_UNDER_WAY: usize = 4;

/// Copies the source's snapshot to `spool`.
pub fn receive(connection: &mut Connection, spool: &Spool) -> io::Result<()> {
    read_framed(connection, |bytes, may_be_mark| {
        // The load has failed, unless it has only left the mark.
        if spool.is_abandoned() && !may_be_mark {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        spool.write(bytes)
    })
}

/// Reads a snapshot that follows its length, or, from a diskless source, lies between two equal marks. `accept` gets
/// each piece, the second mark included, and whether the piece is short enough to be part of that mark.
pub(super) fn read_framed(
    connection: &mut Connection<impl Read + Write>,
    mut accept: impl FnMut(&[u8], bool) -> io::Result<()>,
) -> io::Result<()> {
    let head = connection.line()?;
    let mark = head.strip_prefix("$EOF:").map(str::as_bytes);
    let length = head
        .strip_prefix('$')
        .and_then(|length| length.parse().ok());
    let mut left = length
        .or(mark.map(|_| u64::MAX))
        .ok_or_else(|| unexpected(&head))?;
    let mut tail = Vec::new();
    // Nothing follows the second mark until it is acknowledged.
    while left > 0 && mark != Some(&tail[..]) {
        let bytes = connection.bytes(left)?;
        left -= bytes.len() as u64;
        tail.extend_from_slice(&bytes);
        tail.drain(..tail.len().saturating_sub(mark.map_or(0, <[u8]>::len)));
        accept(&bytes, bytes.len() <= tail.len())?;
    }
    Ok(())
}

/// Loads the snapshot in `spool` into the target.
pub fn load(spool: Spool, copier: &mut Copier<'_>) -> Outcome<()> {
    let of_keys = copier.source.databases()?.values().sum();
    let run = &mut *copier.run;
    let options = Options {
        skip_unsupported: run.args.skip_unsupported,
        until: None,
        now_ms: now_ms(),
    };
    let mut sink = Pipeline {
        target: &mut copier.target,
        under_way: VecDeque::new(),
        trouble: None,
    };
    run.output.copying(0, of_keys);
    let progress = |progress: Progress| run.output.copying(progress.items, of_keys);
    let object = Object::Archive("snapshot".into());
    let loaded = block_on(load_rdb(
        Arriving(spool),
        object,
        options,
        &mut sink,
        progress,
    ));
    let report =
        loaded.map_err(|error| sink.trouble.take().unwrap_or_else(|| unreadable(&error)))?;
    sink.drain_to(0)?;
    if copier
        .target
        .may_have_truncated()
        .map_err(Trouble::of_target)?
    {
        return Err(Trouble::lasting(Live::TRUNCATED, Live::TRUNCATED_REMEDY));
    }
    if report.lost > 0 {
        // Without --skip-unsupported, the loader fails at everything but keys that are too long.
        if !copier.run.args.skip_unsupported {
            return Err(Trouble::unsupported(&long_key()));
        }
        copier.run.folder.state.incomplete = true;
    }
    for (what, count) in report.skipped() {
        copier.pass_over(what, count);
    }
    copier.load_libraries(&report.libraries)
}

fn unreadable(error: &Error) -> Trouble {
    let what = format!("cannot load the source's snapshot: {error}");
    match error.kind() {
        ErrorKind::Invalid => Trouble::unsupported(&error.to_string()),
        ErrorKind::Failed => Trouble::Passing(what),
        _ => Trouble::lasting(what, "try --scan, or upgrade Trilith"),
    }
}

/// A snapshot of unknown length. Only for the RDB reader, which reads in order, and takes fewer bytes than it asks for.
#[derive(Clone)]
struct Arriving(Spool);

impl Reader for Arriving {
    fn len(&self) -> u64 {
        u64::MAX
    }

    fn read_now(&self, _offset: u64, _len: u32) -> Option<trilith::Result<Bytes>> {
        None
    }

    async fn read_at(&self, _offset: u64, len: u32) -> trilith::Result<Bytes> {
        // The receiver closes the spool if the source falls silent.
        self.0
            .read(len as usize, Duration::MAX)
            .map(Bytes::from)
            .map_err(|error| {
                let is_damage = error.kind() == io::ErrorKind::InvalidData;
                let kind = if is_damage {
                    ErrorKind::Corrupt
                } else {
                    ErrorKind::Failed
                };
                Error::new(kind, "receiving", in_words(&error))
            })
    }
}

/// A sink that answers before the target has: loading a snapshot reads nothing.
struct Pipeline<'a> {
    target: &'a mut Live,
    under_way: VecDeque<Sent>,
    trouble: Option<Trouble>,
}

impl Pipeline<'_> {
    fn push(&mut self, batch: &[Command]) -> Outcome<()> {
        self.under_way
            .push_back(self.target.send(batch).map_err(Trouble::of_target)?);
        self.drain_to(BATCHES_UNDER_WAY)
    }

    fn drain_to(&mut self, batches: usize) -> Outcome<()> {
        while self.under_way.len() > batches
            && let Some(sent) = self.under_way.pop_front()
        {
            check_accepted(&self.target.receive(sent).map_err(Trouble::of_target)?)?;
        }
        Ok(())
    }
}

impl Sink for Pipeline<'_> {
    async fn run(&mut self, batch: Vec<Command>) -> trilith::Result<Vec<Reply>> {
        self.trouble = self.push(&batch).err();
        match self.trouble {
            None => Ok(vec![Reply::OK; batch.len()]),
            Some(_) => Err(Error::new(
                ErrorKind::Failed,
                "loading",
                "writing to the target failed",
            )),
        }
    }
}
