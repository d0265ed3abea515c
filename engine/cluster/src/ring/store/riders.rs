//! Riders: reads that are not logged, and run as soon as the write before them is applied on their node.

use std::sync::Arc;

use parking_lot::Mutex;

use super::RangeStore;
use crate::ring::ids::LogId;
use trilith_redis::command::{Command, Reads, Reply, Scope, read_now};
use trilith_store::db::Pin;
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
    Done(Reply, Reads),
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

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Runs a rider whose entry is the last one that its range has applied, or pins the state for it.
    pub(super) fn start_rider(&self, rider: &Rider<S, R>, time_ms: u64) {
        let scope = Scope::of_short_read(
            self.mode(),
            time_ms,
            self.db().runtime().seed(),
            rider.streams,
        );
        let progress = match read_now(&rider.command, self.overlay().records(), scope) {
            Some((reply, reads)) => Progress::Done(reply, reads),
            None => Progress::Pinned(self.ranges().pin(), time_ms),
        };
        *rider.progress.lock() = Some(progress);
    }

    /// The reply to a rider; `None` if its entry has not been applied here.
    pub(crate) async fn finish_rider(&self, rider: &Rider<S, R>) -> Option<Result<(Reply, Reads)>> {
        let progress = rider.progress.lock().take();
        Some(match progress? {
            Progress::Done(reply, reads) => Ok((reply, reads)),
            Progress::Pinned(pin, time_ms) => {
                (self.read_at(&pin, &rider.command, time_ms, rider.streams)).await
            }
        })
    }
}
