//! The archive of a node's store: what is applied goes to an AOF, and from time to time to a snapshot (RDB).
//!
//! The task that applies an entry adds its effects to a feed (`tap`). Another task writes what has gathered
//! (`task`), and has the AOF rewritten and snapshots written where they are due (`job`, `base`). No client's
//! answer waits for it. Apply waits only while too much is yet to be written, or while the store finds out which keys a
//! range had that were all removed at once (`clear`).
//!
//! A flush is committed only once everything in the memtable is in the AOF and synced: so the AOF has every entry that
//! the log no longer has. If the AOF cannot be written the store goes on without it, reports that, and begins it anew
//! from a snapshot when that is possible. An operation that exceeds the stall timeout counts as such an error (`stall`).
//!
//! Redis replicas get the same commands and snapshots (`replication`).

mod base;
mod clear;
mod items;
mod job;
mod keys;
mod libraries;
mod open;
mod placeholders;
mod replication;
mod save;
mod stall;
mod stats;
mod tap;
mod task;
mod value_commands;

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use crate::Mode;
use crate::archive::{Appender, ArchiveOptions, Feed, SavePoint};
use crate::command::Commands;
use crate::slot::RANGE_COUNT;
use trilith_store::db::Context;
use trilith_store::fifo_lock::FifoMutex;
use trilith_store::ranges::{OpeningRanges, Progress, WeakRangeDb};
use trilith_store::signal::Signal;
use trilith_store::sorted::SortedMap;
use trilith_store::{Error, MaybeSend, Result, Runtime, Storage, Work};

pub use items::{RdbItems, RdbPart};
pub use keys::KeyWalk;
pub use replication::{
    Backlog, Ended, ReplicaSnapshot, SnapshotReader, StreamPosition, Subscription,
};

/// The effects that wait to be written may take this part of the store's memory: one in so many bytes.
const WAITING_SHARE: usize = 16;
/// But not more than this.
const WAITING_MOST: usize = 64 << 20;

/// See the [module](self).
pub struct Archiver<S: Storage, R: Runtime> {
    myself: Weak<Self>,
    db: WeakRangeDb<S, R, Commands>,
    context: Arc<Context<S, R>>,
    options: ArchiveOptions,
    files: stall::Files<S>,
    feed: Feed,
    stream: replication::Stream<S, R>,
    appender: FifoMutex<Option<Appender<S>>>,
    /// Ranges whose keys are being found out.
    clears: Mutex<clear::Clears<S, R>>,
    /// They are to be found out now.
    must_resolve: AtomicBool,
    pinned: Mutex<Vec<placeholders::Pinned<S, R>>>,
    /// All of the first so many entries of the feed are synced.
    synced: AtomicU64,
    /// A task waits until so many are.
    sync_wanted: AtomicU64,
    /// The task has something to do.
    wanted: Signal,
    /// So many bytes may wait to be written.
    waiting_most: usize,
    libraries: Mutex<libraries::Libraries>,
    jobs: Mutex<job::Jobs>,
    status: Mutex<Status>,
}

/// The state of the files.
#[derive(Default)]
struct Status {
    /// Why the AOF cannot be written, if it cannot.
    trouble: Option<Error>,
    /// Counts how often that has happened.
    breaks: u64,
    gap_s: Option<u64>,
    base_bytes: u64,
    bytes: u64,
    rewritten_bytes: u64,
    history_bytes: u64,
    written_bytes: u64,
    /// When the last snapshot was complete, by the host's clock.
    saved_s: u64,
    /// The feed's count of changes at that snapshot.
    saved_changes: u64,
    /// The store had changed since the last snapshot when it was opened.
    was_changed: bool,
    /// When the AOF may next be rewritten without being requested, by the monotonic clock.
    rewrite_from: Duration,
    /// The same for a rewrite because of a gap in it.
    gap_from: Duration,
    /// When snapshots are written without being requested; empty for never.
    save_points: Vec<SavePoint>,
    /// Whether a large store may put them off.
    may_defer: bool,
    /// How much had been logged at the last snapshot.
    saved_logged_bytes: u64,
    /// How old the last snapshot was at a moment of the monotonic clock.
    saved: (Duration, Duration),
    /// When the next snapshot may be written without being requested: later than it is due if the last one failed.
    save_from: Duration,
}

impl Status {
    /// Whether a snapshot would cost more than the writes since the last one have. That is ignored once a day.
    fn defers_save(&self, now: Duration, stored_bytes: u64, logged_bytes: u64) -> bool {
        const MIN_STORED_BYTES: u64 = 256 << 20;
        const MAX_AGE: Duration = Duration::from_secs(24 * 3600);
        self.may_defer
            && stored_bytes
                > MIN_STORED_BYTES.max(logged_bytes.saturating_sub(self.saved_logged_bytes))
            && self.saved_age(now) < MAX_AGE
    }

    fn saved_age(&self, now: Duration) -> Duration {
        self.saved.0 + now.saturating_sub(self.saved.1)
    }

    /// Whether a snapshot is due at one of the save points, with their times multiplied by `share`.
    fn is_save_due(&self, now: Duration, changes: u64, share: f64) -> bool {
        let age = self.saved_age(now);
        let is_reached =
            |point: &SavePoint| age >= point.after.mul_f64(share) && changes >= point.changes;
        now >= self.save_from && self.save_points.iter().any(is_reached)
    }
}

impl<S: Storage, R: Runtime> Archiver<S, R> {
    /// Opens the archive of a store that is being opened, and becomes its apply hook.
    pub async fn open(store: &OpeningRanges<S, R, Commands>) -> Arc<Self> {
        let db = store.ranges();
        let this = Arc::new_cyclic(|myself| {
            Self::new(myself.clone(), db.downgrade(), Arc::clone(db.context()))
        });
        store.set_hook(this.clone());
        this.open_files(store.contents()).await;
        this
    }

    fn new(
        myself: Weak<Self>,
        db: WeakRangeDb<S, R, Commands>,
        context: Arc<Context<S, R>>,
    ) -> Self {
        let (options, memory_bytes) = (
            context.options().archive.clone(),
            context.options().memory_bytes,
        );
        let status = Status {
            save_points: options
                .save_every
                .map(SavePoint::every)
                .into_iter()
                .collect(),
            ..Status::default()
        };
        Self {
            myself,
            db,
            files: stall::Files::new(&context),
            context,
            options,
            feed: Feed::default(),
            stream: replication::Stream::new(),
            appender: FifoMutex::default(),
            clears: Mutex::default(),
            pinned: Mutex::default(),
            must_resolve: AtomicBool::new(false),
            synced: AtomicU64::new(0),
            sync_wanted: AtomicU64::new(0),
            wanted: Signal::default(),
            waiting_most: (memory_bytes / WAITING_SHARE).min(WAITING_MOST),
            libraries: Mutex::default(),
            jobs: Mutex::default(),
            status: Mutex::new(status),
        }
    }

    /// Has the task check for work, also for its end.
    fn wake(&self) {
        self.wanted.notify();
    }

    /// Runs a background task that holds the archive and its store until it ends.
    fn spawn<F: Future<Output = ()> + MaybeSend + 'static>(
        &self,
        work: Work,
        task: impl FnOnce(Arc<Self>) -> F,
    ) {
        if let (Some(this), Ok(db)) = (self.myself.upgrade(), self.db.upgrade()) {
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

    /// How far each archived range has come.
    fn progress(&self) -> Result<SortedMap<u32, Progress>> {
        let all = self.db.upgrade()?.progress().into_iter();
        Ok(all.filter(|(range, _)| is_archived(*range)).collect())
    }
}

/// Whether a range holds clients' keys.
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
                saved_logged_bytes: 50 * GIB,
                ..Status::default()
            };
            assert_eq!(
                status.defers_save(Duration::from_hours(hours), stored, 50 * GIB + written),
                defers,
                "{may_defer} {hours} {stored} {written}"
            );
        }
    }
}
