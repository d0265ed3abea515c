//! The archiver of a node's store: appends applied writes to an AOF, and periodically writes RDB snapshots.
//!
//! The task that applies an entry adds its effects to a feed (`apply_hook`). A writer task writes out the feed (`task`), and
//! starts AOF rewrites and snapshots when they are due (`job`, `base`). Replies to clients never wait for it. Apply waits
//! only while the backlog is too large, or while the keys of a cleared range are being enumerated (`clear`).
//!
//! A memtable flush is committed only once all of its writes are synced to the AOF, so the AOF has every entry that the WAL
//! has dropped. If the AOF cannot be written, the store continues without it, reports the error, and restarts the AOF from
//! a snapshot when possible. An operation that exceeds the stall timeout counts as such an error (`stall`).
//!
//! Redis replicas get the same commands and snapshots (`replication`).
#![cfg_attr(not(feature = "archive-writer"), allow(dead_code))]

mod apply_hook;
mod base;
mod clear;
mod history;
mod items;
mod job;
mod keys;
mod libraries;
mod open;
mod placeholders;
mod replication;
mod save;
mod shipping;
mod stall;
mod stats;
mod task;
mod value_commands;

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use crate::Mode;
use crate::archive::{Appender, ArchiveOptions, Feed, SavePoint};
use crate::command::CommandMachine;
use crate::slot::RANGE_COUNT;
use trilith_store::db::Context;
use trilith_store::fifo_lock::FifoMutex;
use trilith_store::ranges::{EntryMeta, LogProgress, OpeningRanges, WeakRangeDb};
use trilith_store::signal::Signal;
use trilith_store::sorted::SortedMap;
use trilith_store::{Error, MaybeSend, Result, Runtime, Storage, Work};

pub use items::{RdbItems, RdbPart};
pub use keys::KeyWalk;
pub use replication::{
    Backlog, EndReason, ReplicaSnapshot, SnapshotReader, StreamPosition, Subscription,
};
pub use shipping::AofFiles;

/// Unwritten effects may use the store's memory budget divided by this.
const BACKLOG_MEMORY_DIVISOR: usize = 16;
const MAX_BACKLOG_BYTES: usize = 64 << 20;

/// A node's apply hook, which writes the AOF and RDB snapshots and feeds Redis replicas.
pub struct Archiver<S: Storage, R: Runtime> {
    weak_self: Weak<Self>,
    db: WeakRangeDb<S, R, CommandMachine>,
    context: Arc<Context<S, R>>,
    options: ArchiveOptions,
    files: stall::Files<S>,
    feed: Feed,
    stream: replication::Stream<S, R>,
    appender: FifoMutex<Option<Appender<S>>>,
    /// Cleared ranges whose keys have yet to be enumerated.
    clears: Mutex<clear::PendingClears<S, R>>,
    /// Set to have the writer task archive the DELs for `clears` immediately.
    must_resolve_clears: AtomicBool,
    placeholders: Mutex<Vec<placeholders::PinnedPlaceholder<S, R>>>,
    /// The feed position, in entries, up to which the AOF is synced.
    synced_entries: AtomicU64,
    /// The highest feed position that a task is waiting to have synced.
    sync_target: AtomicU64,
    /// Wakes the writer task.
    wakeup: Signal,
    /// The limit on unwritten bytes in the feed.
    max_backlog_bytes: usize,
    libraries: Mutex<libraries::Libraries>,
    jobs: Mutex<job::Jobs>,
    history: history::HistoryPolicy,
    status: Mutex<Status>,
}

/// The state of the archive's files, and the schedule of rewrites and snapshots.
#[derive(Default)]
struct Status {
    /// The error that currently prevents writing the AOF, if any.
    aof_error: Option<Error>,
    /// The number of times that the AOF has failed.
    aof_failures: u64,
    gap_s: Option<u64>,
    base_bytes: u64,
    bytes: u64,
    rewritten_bytes: u64,
    history_bytes: u64,
    history_from_s: Option<u64>,
    written_bytes: u64,
    /// The wall-clock time at which the last snapshot completed.
    last_save_s: u64,
    /// The feed's change count at the last snapshot.
    changes_at_save: u64,
    /// Whether the store had changes since the last snapshot when it was opened.
    was_dirty_at_open: bool,
    /// The earliest monotonic time for an automatic AOF rewrite.
    rewrite_not_before: Duration,
    /// The earliest monotonic time for a rewrite that repairs a gap in the AOF.
    gap_rewrite_not_before: Duration,
    /// The triggers for automatic snapshots; empty to disable them.
    save_points: Vec<SavePoint>,
    /// Whether a large store may defer automatic snapshots.
    may_defer: bool,
    /// The total bytes logged at the time of the last snapshot.
    logged_bytes_at_save: u64,
    /// The age of the last snapshot, and the monotonic time at which that age was measured.
    save_age_sample: (Duration, Duration),
    /// The earliest monotonic time for an automatic snapshot. Delays the retry after a failure.
    save_not_before: Duration,
}

impl Status {
    /// Whether to defer a snapshot because it would write more than was logged since the last one. Never defers beyond a
    /// day.
    fn defers_save(&self, now: Duration, stored_bytes: u64, logged_bytes: u64) -> bool {
        const MIN_STORED_BYTES: u64 = 256 << 20;
        const MAX_AGE: Duration = Duration::from_secs(24 * 3600);
        let logged_since = logged_bytes.saturating_sub(self.logged_bytes_at_save);
        let is_costly = stored_bytes > MIN_STORED_BYTES.max(logged_since);
        self.may_defer && is_costly && self.last_save_age(now) < MAX_AGE
    }

    fn last_save_age(&self, now: Duration) -> Duration {
        self.save_age_sample.0 + now.saturating_sub(self.save_age_sample.1)
    }

    /// Whether any save point has been reached, with its interval multiplied by `factor`.
    fn is_save_due(&self, now: Duration, changes: u64, factor: f64) -> bool {
        let age = self.last_save_age(now);
        let is_reached = |point: &SavePoint| {
            age >= point.min_interval.mul_f64(factor) && changes >= point.changes
        };
        now >= self.save_not_before && self.save_points.iter().any(is_reached)
    }
}

impl<S: Storage, R: Runtime> Archiver<S, R> {
    /// Opens the archive of a store that is being opened, and installs the archiver as its apply hook.
    pub async fn open(store: &OpeningRanges<S, R, CommandMachine>) -> Arc<Self> {
        let db = store.ranges();
        let this = Arc::new_cyclic(|weak_self| {
            Self::new(weak_self.clone(), db.downgrade(), Arc::clone(db.context()))
        });
        store.set_hook(this.clone());
        #[cfg(feature = "archive-writer")]
        this.open_files(store.contents()).await;
        assert!(
            cfg!(feature = "archive-writer")
                || !this.options.aof && this.options.save_every.is_none(),
            "the AOF and periodic snapshots need the feature `archive-writer`"
        );
        this
    }

    fn new(
        weak_self: Weak<Self>,
        db: WeakRangeDb<S, R, CommandMachine>,
        context: Arc<Context<S, R>>,
    ) -> Self {
        let options = context.options().archive.clone();
        let memory_bytes = context.options().memory_bytes;
        let status = Status {
            save_points: Vec::from_iter(options.save_every.map(SavePoint::every)),
            ..Status::default()
        };
        Self {
            weak_self,
            db,
            files: stall::Files::new(&context),
            context,
            options,
            feed: Feed::default(),
            stream: replication::Stream::new(),
            appender: FifoMutex::default(),
            clears: Mutex::default(),
            placeholders: Mutex::default(),
            must_resolve_clears: AtomicBool::new(false),
            synced_entries: AtomicU64::new(0),
            sync_target: AtomicU64::new(0),
            wakeup: Signal::default(),
            max_backlog_bytes: (memory_bytes / BACKLOG_MEMORY_DIVISOR).min(MAX_BACKLOG_BYTES),
            libraries: Mutex::default(),
            jobs: Mutex::default(),
            history: history::HistoryPolicy::default(),
            status: Mutex::new(status),
        }
    }

    /// Wakes the writer task to check for work or shutdown.
    fn wake(&self) {
        self.wakeup.notify();
    }

    /// Spawns a background task that keeps the archiver and its store alive until it ends.
    fn spawn<F: Future<Output = ()> + MaybeSend + 'static>(
        &self,
        work: Work,
        task: impl FnOnce(Arc<Self>) -> F,
    ) {
        if let (Some(this), Ok(db)) = (self.weak_self.upgrade(), self.db.upgrade()) {
            let task = task(this);
            self.context.spawn(work, async move {
                task.await;
                drop(db);
            });
        }
    }

    fn mode(&self) -> Mode {
        Mode::of_store(self.db.upgrade().is_ok_and(|db| db.has_single_range()))
    }

    /// Returns the progress of each archived range.
    fn progress(&self) -> Result<SortedMap<u32, LogProgress>> {
        let all = self.db.upgrade()?.progress().into_iter();
        Ok(all.filter(|(range, _)| is_archived(*range)).collect())
    }
}

fn applied_entries(progress: &SortedMap<u32, LogProgress>) -> SortedMap<u32, EntryMeta> {
    let entries = progress.iter().map(|(&range, at)| (range, at.applied));
    entries.collect()
}

/// Whether a range holds client keys.
fn is_archived(range: u32) -> bool {
    range < u32::from(RANGE_COUNT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_store_with_few_writes_defers_an_automatic_snapshot() {
        const GIB: u64 = 1 << 30;
        for (may_defer, hours, stored, written, defers) in [
            (true, 1, 10 * GIB, 9 * GIB, true),
            (true, 1, 10 * GIB, 10 * GIB, false),
            (true, 24, 10 * GIB, 1, false),
            (true, 1, GIB / 4, 1, false),
            (false, 1, 10 * GIB, 1, false),
        ] {
            let status = Status {
                may_defer,
                logged_bytes_at_save: 50 * GIB,
                ..Status::default()
            };
            let result =
                status.defers_save(Duration::from_hours(hours), stored, 50 * GIB + written);
            assert_eq!(result, defers, "{may_defer} {hours} {stored} {written}");
        }
    }
}
