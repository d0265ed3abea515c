//! Riders: reads that are not logged, and run as soon as the write before them is applied on their node.

use std::sync::Arc;

use parking_lot::Mutex;

use super::RangeStore;
use crate::ring::entry::{Entry, EntryExt as _};
use crate::ring::ids::LogId;
use trilith_redis::command::{Command, ReadSummary, Reply, Scope, read_now};
use trilith_store::db::Pin;
use trilith_store::ranges::Records;
use trilith_store::{Result, Runtime, Storage};

/// A rider, and the entry of the write before it.
pub type PlacedRider<S, R> = (LogId, Arc<Rider<S, R>>);

/// See the module.
pub struct Rider<S: Storage, R: Runtime> {
    command: Command,
    /// Whether the reply may be a [`Reply::Long`].
    streams: bool,
    progress: Mutex<Option<Progress<S, R>>>,
}

enum Progress<S: Storage, R: Runtime> {
    Done(Reply, ReadSummary),
    /// It is cold or long. These are the state after the entry, and the entry's time.
    Pinned(Pin<S, R>, u64),
}

impl<S: Storage, R: Runtime> Rider<S, R> {
    pub fn new(command: Command, streams: bool) -> Self {
        Self {
            command,
            streams,
            progress: Mutex::new(None),
        }
    }
}

/// The first of `riders`, if it follows this entry. Removes those whose entries were replaced.
fn next_rider<'a, S: Storage, R: Runtime>(
    riders: &mut &'a [PlacedRider<S, R>],
    entry: &Entry,
) -> Option<&'a Rider<S, R>> {
    while let [(after, rider), rest @ ..] = *riders
        && after.index <= entry.index
    {
        if *after == entry.id() {
            return Some(rider);
        }
        *riders = rest;
    }
    None
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Runs the riders of an entry on the state after it, and removes them from `riders`. Returns whether one is left
    /// that needs [a pin](Self::pin_riders).
    pub(super) fn run_riders(
        &self,
        riders: &mut &[PlacedRider<S, R>],
        entry: &Entry,
        state: Option<&dyn Records>,
    ) -> bool {
        while let Some(rider) = next_rider(riders, entry) {
            let seed = self.seed_of_read(&rider.command);
            let scope = Scope::for_short_read(self.mode(), entry.time_ms, seed, rider.streams);
            let read = state.and_then(|state| read_now(&rider.command, state, scope));
            let Some((reply, reads)) = read else {
                return true;
            };
            *rider.progress.lock() = Some(Progress::Done(reply, reads));
            riders.split_off_first();
        }
        false
    }

    /// Pins the state for the remaining riders of the last entry that their range has applied, and removes them.
    pub(super) fn pin_riders(&self, riders: &mut &[PlacedRider<S, R>], entry: &Entry) {
        while let Some(rider) = next_rider(riders, entry) {
            *rider.progress.lock() = Some(Progress::Pinned(self.ranges().pin(), entry.time_ms));
            riders.split_off_first();
        }
    }

    /// The reply to a rider; `None` if its entry has not been applied here.
    pub(crate) async fn finish_rider(
        &self,
        rider: &Rider<S, R>,
    ) -> Option<Result<(Reply, ReadSummary)>> {
        let progress = rider.progress.lock().take();
        Some(match progress? {
            Progress::Done(reply, reads) => Ok((reply, reads)),
            Progress::Pinned(pin, time_ms) => {
                (self.read_at(&pin, &rider.command, time_ms, rider.streams)).await
            }
        })
    }
}
