//! State shared by all parts of an open store: storage, runtime, options, health and background tasks.

mod budget;
mod counters;
mod health;
mod options;

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::Duration;

use crate::lsm::compaction::CompactionOptions;
use crate::lsm::manifest::Manifest;
use crate::random::Random;
use crate::signal::Signal;
use crate::task::Task;
use crate::{Error, ErrorKind, MaybeSend, Object, Result, Runtime, Storage, Work};

pub(crate) use budget::WriteBudget;
pub(crate) use counters::{APPLY, COMPACTION, Counters, FLUSH};
pub(crate) use health::Health;
pub use health::{Access, SpaceEffect};
pub(crate) use options::Budget;
pub use options::{Options, Sync};

/// Minimum free space for accepting writes. Optional files are written only if they leave this much.
pub const MIN_FREE_BYTES: u64 = 256 << 10;

/// Behaviour that differs between an embedded store and a node's store.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    pub(crate) on_full: OnFull,
    /// Whether long-running work starts at randomised thresholds. See [`Context::jitter`].
    pub(crate) has_jitter: bool,
    /// Whether SSTables can be ingested, bypassing the memtables.
    pub(crate) ingests_tables: bool,
    /// Whether an entry can be acknowledged before it is in a memtable.
    pub(crate) defers_apply: bool,
    /// Whether compaction drops records that have expired by the host's clock.
    pub(crate) drops_expired: bool,
    /// Whether to favour small SSTables over fast ones: all use full-size blocks, and even short-lived SSTables are
    /// compressed.
    pub(crate) prefers_small_tables: bool,
}

/// The handling of entries that do not fit in the WAL because the storage is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnFull {
    /// Roll the entries back and fail their writes. For embedding programs, which can free space themselves.
    Reject,
    /// Keep the entries pending until there is space. For nodes, whose clients cannot free any. If the storage keeps a
    /// space reserve, clients can, so the entries become no-ops instead (`ranges/storage_full.rs`).
    Wait,
}

/// Returns the error for background work that is interrupted because the store is closing.
pub fn closing_error() -> Error {
    let detail = "the store is closing";
    Error::new(ErrorKind::Closed, "running a background task", detail)
}

/// Counts running background tasks. Separate from the context so that a task can release the storage before it signals
/// completion: a program may reopen a store immediately after closing it.
#[derive(Debug, Default)]
struct Tasks {
    running: AtomicUsize,
    exit_signal: Signal,
}

/// The storage, runtime, options, health and task tracking that a store's components share.
pub struct Context<S, R> {
    pub(crate) storage: S,
    pub(crate) runtime: R,
    pub(crate) store_id: u128,
    pub(crate) options: Options,
    pub(crate) policy: Policy,
    pub(crate) budget: WriteBudget,
    pub(crate) health: Health,
    pub(crate) counters: Counters,
    next_id: AtomicU64,
    tasks: Arc<Tasks>,
    stopping: AtomicBool,
    /// Notified on state changes, such as entries becoming durable, applied or flushed.
    change_signal: Signal,
    /// Wakes sleeping tasks.
    wakeup: Signal,
}

impl<S: Storage, R: Runtime> Context<S, R> {
    pub(crate) fn new(
        storage: S,
        runtime: R,
        options: Options,
        policy: Policy,
        manifest: &Manifest,
    ) -> Self {
        Self {
            storage,
            runtime,
            store_id: manifest.store_id,
            budget: WriteBudget::new(&options.budget()),
            options,
            policy,
            health: Health::default(),
            counters: Counters::default(),
            next_id: AtomicU64::new(manifest.next_object),
            tasks: Arc::default(),
            stopping: AtomicBool::new(false),
            change_signal: Signal::default(),
            wakeup: Signal::default(),
        }
    }

    /// Returns the storage backend.
    pub fn storage(&self) -> &S {
        &self.storage
    }

    /// The host's clocks and scheduler.
    #[inline]
    pub fn runtime(&self) -> &R {
        &self.runtime
    }

    /// The store's randomly generated ID.
    pub fn store_id(&self) -> u128 {
        self.store_id
    }

    /// The options that the store was opened with.
    #[inline]
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Returns the compaction options that apply while there is enough free space.
    pub(crate) fn compaction_options(&self) -> CompactionOptions {
        self.options.compaction(self.storage.keeps_reserve())
    }

    /// Allocates an object ID.
    pub fn new_id(&self) -> u64 {
        self.next_id.fetch_add(1, Relaxed)
    }

    /// The lowest object ID that has not been allocated.
    pub(crate) fn next_id(&self) -> u64 {
        self.next_id.load(Relaxed)
    }

    /// Returns a factor in 0.75..=1 for the threshold of long-running work, fixed per store and `number`. Replicas receive
    /// the same writes, so without jitter they would all flush at once, and no quorum could mask the latency.
    pub fn jitter(&self, number: u64) -> f64 {
        match self.policy.has_jitter {
            true => jitter(self.store_id, number),
            false => 1.0,
        }
    }

    /// Wakes the tasks in [`Self::wait_until`]. Call this after changing any state that they may check.
    #[inline]
    pub fn notify(&self) {
        self.change_signal.notify();
    }

    /// Waits until `check` returns `Some`. It is re-evaluated after every [`Self::notify`].
    pub fn wait_until<T>(&self, check: impl FnMut() -> Option<T>) -> impl Future<Output = T> {
        self.change_signal.wait(check)
    }

    /// Spawns a background task, which calls [`Self::notify`] on completion. Closing the store waits for the task.
    pub fn spawn(
        self: &Arc<Self>,
        work: Work,
        task: impl Future<Output = ()> + MaybeSend + 'static,
    ) {
        self.spawn_boxed(work, Box::pin(task));
    }

    /// Spawns a boxed task, so that this function and the runtime's `spawn` are instantiated only once.
    fn spawn_boxed(self: &Arc<Self>, work: Work, task: Pin<Box<dyn Task>>) {
        let (context, tasks) = (Arc::clone(self), Arc::clone(&self.tasks));
        tasks.running.fetch_add(1, SeqCst);
        self.runtime.spawn(work, async move {
            task.await;
            context.notify();
            drop(context);
            tasks.running.fetch_sub(1, SeqCst);
            tasks.exit_signal.notify();
        });
    }

    /// Sleeps for `duration`, or until the store stops.
    pub async fn sleep(&self, duration: Duration) {
        self.sleep_unless(duration, || false).await;
    }

    /// Like [`Self::sleep`], but also returns once `is_done`, which is checked after [`Self::wake_sleepers`].
    pub(crate) async fn sleep_unless(&self, duration: Duration, is_done: impl Fn() -> bool) {
        let check = || (self.is_stopping() || is_done()).then_some(());
        let timer = self.runtime.sleep(duration);
        self.wakeup.wait_timeout(timer, check).await;
    }

    pub(crate) fn await_stop(&self) -> impl Future<Output = ()> {
        self.wakeup.wait(|| self.is_stopping().then_some(()))
    }

    pub(crate) fn wake_sleepers(&self) {
        self.wakeup.notify();
    }

    /// Whether shutdown of the background tasks has been requested.
    #[inline]
    pub fn is_stopping(&self) -> bool {
        self.stopping.load(SeqCst)
    }

    /// Fails with [`closing_error`] if shutdown has been requested.
    pub fn check_running(&self) -> Result<()> {
        match self.is_stopping() {
            true => Err(closing_error()),
            false => Ok(()),
        }
    }

    pub(crate) fn request_stop(&self) {
        self.stopping.store(true, SeqCst);
        self.wakeup.notify();
        self.change_signal.notify();
    }

    pub(crate) async fn await_tasks(&self) {
        let _urgent = [Work::Compaction, Work::Copies, Work::Dump, Work::Warm]
            .map(|work| self.runtime.expedite(work));
        let have_ended = || (self.tasks.running.load(SeqCst) == 0).then_some(());
        self.tasks.exit_signal.wait(have_ended).await;
    }

    /// Removes the output of failed work. Objects that cannot be removed now are removed on the next open.
    pub(crate) async fn discard(&self, objects: Vec<Object>) {
        if let Err(error) = self.storage.remove(objects).await {
            tracing::warn!(%error, "cannot remove obsolete files");
        }
    }
}

fn jitter(store_id: u128, number: u64) -> f64 {
    let seed = (store_id as u64).wrapping_add(number);
    1.0 - Random::new(seed).below(250) as f64 / 1000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stores_with_identical_writes_flush_at_different_times() {
        let sizes = |store| (1..=100).map(move |memtable| jitter(store, memtable));
        assert!(sizes(7).all(|size| (0.75..=1.0).contains(&size)));
        // Count the first store's flushes that fall within 1% of a memtable of one of the second's.
        let flushes = |store| {
            sizes(store).scan(0.0, |sum, size| {
                *sum += size;
                Some(*sum)
            })
        };
        let coincides = |at: &f64| flushes(8).any(|other| (at - other).abs() < 0.01);
        assert!(flushes(7).filter(coincides).count() < 10);
    }
}
