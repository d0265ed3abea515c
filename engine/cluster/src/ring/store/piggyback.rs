//! Piggybacked reads: reads that follow a write in a pipeline. They are not logged, and run as soon as that write is
//! applied on their node.

use std::sync::Arc;

use parking_lot::Mutex;

use super::RangeStore;
use crate::ring::entry::{Entry, EntryExt as _};
use crate::ring::ids::LogId;
use trilith_redis::command::{Command, ReadSummary, Reply, Scope, try_read_inline};
use trilith_store::db::Pin;
use trilith_store::ranges::Records;
use trilith_store::{Result, Runtime, Storage};

/// A piggybacked read, with the log id of the write that it follows.
pub type PositionedRead<S, R> = (LogId, Arc<PiggybackedRead<S, R>>);

/// A read in a pipeline that runs when the write before it is applied.
pub struct PiggybackedRead<S: Storage, R: Runtime> {
    command: Command,
    /// Whether the reply may be paged ([`Reply::Long`]).
    can_stream: bool,
    progress: Mutex<Option<Progress<S, R>>>,
}

enum Progress<S: Storage, R: Runtime> {
    Done(Reply, ReadSummary),
    /// The read missed the cache or has a paged reply. Holds the state after the entry, and the entry's time.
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

/// Returns the first read in `pending` if that read follows `entry`. Drops the reads whose entries were overwritten.
fn next_read<'a, S: Storage, R: Runtime>(
    pending: &mut &'a [PositionedRead<S, R>],
    entry: &Entry,
) -> Option<&'a PiggybackedRead<S, R>> {
    while let [(after, read), rest @ ..] = *pending
        && after.index <= entry.index
    {
        if *after == entry.id() {
            return Some(read);
        }
        *pending = rest;
    }
    None
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Runs the reads that follow `entry` on the state after that entry, and removes them from `pending`. Returns whether
    /// any such read remains and must finish later, on [a pinned state](Self::pin_piggybacked).
    pub(super) fn run_piggybacked(
        &self,
        pending: &mut &[PositionedRead<S, R>],
        entry: &Entry,
        state: Option<&dyn Records>,
    ) -> bool {
        while let Some(read) = next_read(pending, entry) {
            let seed = self.read_seed(&read.command);
            let scope = Scope::for_short_read(self.mode(), entry.time_ms, seed, read.can_stream);
            let result = state.and_then(|state| try_read_inline(&read.command, state, scope));
            let Some((reply, reads)) = result else {
                return true;
            };
            *read.progress.lock() = Some(Progress::Done(reply, reads));
            pending.split_off_first();
        }
        false
    }

    /// Pins the state for the remaining reads that follow `entry`, the range's last applied entry, and removes those reads
    /// from `pending`.
    pub(super) fn pin_piggybacked(&self, pending: &mut &[PositionedRead<S, R>], entry: &Entry) {
        while let Some(read) = next_read(pending, entry) {
            *read.progress.lock() = Some(Progress::Pinned(self.ranges().pin(), entry.time_ms));
            pending.split_off_first();
        }
    }

    /// Returns the reply to a piggybacked read, or `None` if the write before it has not been applied on this node.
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
