//! Piggybacked reads: reads that are next to a write in a pipeline. They are not logged, and run when that write is applied
//! on their node.

use std::sync::Arc;

use parking_lot::Mutex;

use super::RangeStore;
use crate::ring::entry::{Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId, Term};
use trilith_redis::command::{Command, ReadSummary, Reply, Scope, try_read_inline};
use trilith_store::db::Pin;
use trilith_store::ranges::Records;
use trilith_store::{Result, Runtime, Storage};

/// A piggybacked read, with its position in the log.
pub type PositionedRead<S, R> = (ReadPosition, Arc<PiggybackedRead<S, R>>);

/// The entry that a read is piggybacked on, and whether the read runs before or after it. Ordered as the reads run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReadPosition {
    pub index: Index,
    is_after: bool,
    term: Term,
}

impl ReadPosition {
    /// The position of a read that follows `writes` of a request's writes, which are logged from `first` on.
    pub fn in_request(first: LogId, writes: u64) -> Self {
        Self::new(first.plus(writes.saturating_sub(1)), writes > 0)
    }

    fn new(LogId { term, index }: LogId, is_after: bool) -> Self {
        Self {
            index,
            is_after,
            term,
        }
    }
}

/// A read in a pipeline that runs when the write before it is applied or, if there is none, just ahead of the first write.
pub struct PiggybackedRead<S: Storage, R: Runtime> {
    command: Command,
    /// Whether the reply may be paged ([`Reply::Long`]).
    can_stream: bool,
    progress: Mutex<Option<Progress<S, R>>>,
}

enum Progress<S: Storage, R: Runtime> {
    Done(Reply, ReadSummary),
    /// The read missed the cache or has a paged reply. Holds the state at its position, and the entry's time.
    Pinned(Pin<S, R>, u64),
}

impl<S: Storage, R: Runtime> PiggybackedRead<S, R> {
    pub fn new(command: Command, can_stream: bool) -> Self {
        Self {
            command,
            can_stream,
            progress: Mutex::new(None),
        }
    }
}

/// One side of a committed entry.
#[derive(Clone, Copy)]
pub(super) enum Side<'a> {
    Before(&'a Entry),
    After(&'a Entry),
}

impl Side<'_> {
    fn time_ms(self) -> u64 {
        let (Self::Before(entry) | Self::After(entry)) = self;
        entry.time_ms
    }

    /// Returns the first read in `pending` if that read runs here. Drops the reads whose entries were overwritten.
    fn next_read<'a, S: Storage, R: Runtime>(
        self,
        pending: &mut &'a [PositionedRead<S, R>],
    ) -> Option<&'a PiggybackedRead<S, R>> {
        let (Self::Before(entry) | Self::After(entry)) = self;
        let here = ReadPosition::new(entry.id(), matches!(self, Self::After(_)));
        while let [(position, read), rest @ ..] = *pending
            && *position <= here
        {
            if *position == here {
                return Some(read);
            }
            *pending = rest;
        }
        None
    }
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Runs the reads at `side` on the state there, and removes them from `pending`. Returns whether any such read remains
    /// and must finish later, on [a pinned state](Self::pin_piggybacked).
    pub(super) fn run_piggybacked(
        &self,
        pending: &mut &[PositionedRead<S, R>],
        side: Side<'_>,
        state: Option<&dyn Records>,
    ) -> bool {
        while let Some(read) = side.next_read(pending) {
            let seed = self.read_seed(&read.command);
            let scope = Scope::for_short_read(self.mode(), side.time_ms(), seed, read.can_stream);
            let result = state.and_then(|state| try_read_inline(&read.command, state, scope));
            let Some((reply, reads)) = result else {
                return true;
            };
            *read.progress.lock() = Some(Progress::Done(reply, reads));
            pending.split_off_first();
        }
        false
    }

    /// Pins the current state for the remaining reads at `side`, and removes those reads from `pending`.
    pub(super) fn pin_piggybacked(&self, pending: &mut &[PositionedRead<S, R>], side: Side<'_>) {
        while let Some(read) = side.next_read(pending) {
            *read.progress.lock() = Some(Progress::Pinned(self.ranges().pin(), side.time_ms()));
            pending.split_off_first();
        }
    }

    /// Returns the reply to a piggybacked read, or `None` if its write has not been applied on this node.
    pub(crate) async fn finish_piggybacked(
        &self,
        read: &PiggybackedRead<S, R>,
    ) -> Option<Result<(Reply, ReadSummary)>> {
        let progress = read.progress.lock().take();
        Some(match progress? {
            Progress::Done(reply, reads) => Ok((reply, reads)),
            Progress::Pinned(pin, time_ms) => {
                (self.read_at(&pin, &read.command, time_ms, read.can_stream)).await
            }
        })
    }
}
