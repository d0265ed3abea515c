//! What all parts of an open store share: the host, the options, the store's health and its background tasks.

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
pub use health::{Access, Effect};
pub(crate) use options::Budget;
pub use options::{Options, Sync};

/// Free space that the store needs to accept writes, and that optional files leave to it.
pub const MIN_FREE_BYTES: u64 = 256 << 10;

/// The choices in which kinds of stores differ.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    pub(crate) on_full: OnFull,
    /// Whether long work starts at randomized thresholds. See [`Context::jitter`].
    pub(crate) has_jitter: bool,
    /// Whether tables can be added that no memtable has produced.
    pub(crate) ingests_tables: bool,
    /// Whether an entry can be acknowledged before it is in a memtable.
    pub(crate) defers_apply: bool,
    /// Whether compaction drops records that have expired by the host's clock.
    pub(crate) drops_expired: bool,
    /// Whether tables are small rather than fast: all have blocks of full size, and those that will soon be merged again are
    /// compressed too.
    pub(crate) saves_space: bool,
}

/// What happens to entries for which the log has no space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnFull {
    /// They are rolled back and their writers get an error. For programs, which can free space themselves.
    Reject,
    /// They become durable when there is space again. For nodes, whose clients cannot free any. On a storage
    /// that keeps a reserve they can, and entries are voided instead (`ranges/full.rs`).
    Wait,
}

/// The error of background work that is cut short because the store is closing.
pub fn closing() -> Error {
    let detail = "the store is closing";
    Error::new(ErrorKind::Closed, "running a background task", detail)
}

/// Counts running background tasks. It is apart from the context so that a task can release the storage before it
/// reports its end: a program that has closed a store may open it again at once.
#[derive(Debug, Default)]
struct Tasks {
    running: AtomicUsize,
    ended: Signal,
}

/// See the module.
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
    /// Signals that entries were applied, became durable or were flushed, and the like.
    changed: Signal,
    /// Wakes sleeping tasks.
    woken: Signal,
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
            changed: Signal::default(),
            woken: Signal::default(),
        }
    }

    /// The storage.
    pub fn storage(&self) -> &S {
        &self.storage
    }

    /// The host's clocks and scheduler.
    #[inline]
    pub fn runtime(&self) -> &R {
        &self.runtime
    }

    /// The store's random identity.
    pub fn store_id(&self) -> u128 {
        self.store_id
    }

    /// The options that the store was opened with.
    #[inline]
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// How tables are merged while there is enough space.
    pub(crate) fn compaction_options(&self) -> CompactionOptions {
        self.options.compaction(self.storage.keeps_reserve())
    }

    /// Allocates the number of a new object.
    pub fn new_id(&self) -> u64 {
        self.next_id.fetch_add(1, Relaxed)
    }

    /// The lowest number that has not been allocated.
    pub(crate) fn next_id(&self) -> u64 {
        self.next_id.load(Relaxed)
    }

    /// A factor from 0.75 to 1 for the threshold at which long work starts, fixed for each store and `number`. Replicas
    /// receive the same writes, so without it they would all flush at the same moment, which no quorum can hide.
    pub fn jitter(&self, number: u64) -> f64 {
        match self.policy.has_jitter {
            true => jitter(self.store_id, number),
            false => 1.0,
        }
    }

    /// Wakes the tasks in [`Self::wait_until`]. Call it after changing anything that they may check.
    #[inline]
    pub fn notify(&self) {
        self.changed.notify();
    }

    /// Waits until `check` returns something. It runs again after every [`Self::notify`].
    pub fn wait_until<T>(&self, check: impl FnMut() -> Option<T>) -> impl Future<Output = T> {
        self.changed.wait(check)
    }

    /// Runs a background task, for which closing the store waits. Its end is notified.
    pub fn spawn(
        self: &Arc<Self>,
        work: Work,
        task: impl Future<Output = ()> + MaybeSend + 'static,
    ) {
        self.spawn_boxed(work, Box::pin(task));
    }

    /// Not generic over the task, so that this and the runtime's `spawn` are compiled once.
    fn spawn_boxed(self: &Arc<Self>, work: Work, task: Pin<Box<dyn Task>>) {
        let (context, tasks) = (Arc::clone(self), Arc::clone(&self.tasks));
        tasks.running.fetch_add(1, SeqCst);
        self.runtime.spawn(work, async move {
            task.await;
            context.notify();
            drop(context);
            tasks.running.fetch_sub(1, SeqCst);
            tasks.ended.notify();
        });
    }

    /// Sleeps, but no longer than until the store stops.
    pub async fn sleep(&self, time: Duration) {
        self.sleep_unless(time, || false).await;
    }

    /// The same, but also ends once `is_done`, which is checked after [`Self::wake_sleepers`].
    pub(crate) async fn sleep_unless(&self, time: Duration, is_done: impl Fn() -> bool) {
        let check = || (self.is_stopping() || is_done()).then_some(());
        let slept = self.runtime.sleep(time);
        self.woken.wait_at_most(slept, check).await;
    }

    /// Waits until background tasks are asked to end.
    pub(crate) fn await_stop(&self) -> impl Future<Output = ()> {
        self.woken.wait(|| self.is_stopping().then_some(()))
    }

    pub(crate) fn wake_sleepers(&self) {
        self.woken.notify();
    }

    /// Whether background tasks have been asked to end.
    #[inline]
    pub fn is_stopping(&self) -> bool {
        self.stopping.load(SeqCst)
    }

    /// Fails with [`closing`] if they have.
    pub fn check_running(&self) -> Result<()> {
        match self.is_stopping() {
            true => Err(closing()),
            false => Ok(()),
        }
    }

    pub(crate) fn request_stop(&self) {
        self.stopping.store(true, SeqCst);
        self.woken.notify();
        self.changed.notify();
    }

    /// Waits until all background tasks have ended.
    pub(crate) async fn await_tasks(&self) {
        let _urgent = [Work::Compaction, Work::Copies, Work::Dump, Work::Warm]
            .map(|work| self.runtime.expedite(work));
        let have_ended = || (self.tasks.running.load(SeqCst) == 0).then_some(());
        self.tasks.ended.wait(have_ended).await;
    }

    /// Removes the output of failed work. What cannot be removed now is removed when the store is opened next.
    pub(crate) async fn discard(&self, objects: Vec<Object>) {
        if let Err(error) = self.storage.remove(objects).await {
            tracing::warn!(%error, "cannot remove obsolete files");
        }
    }
}

fn jitter(store: u128, number: u64) -> f64 {
    let seed = (store as u64).wrapping_add(number);
    1.0 - Random::new(seed).below(250) as f64 / 1000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stores_that_are_written_to_alike_flush_at_different_times() {
        let sizes = |store| (1..=100).map(move |memtable| jitter(store, memtable));
        assert!(sizes(7).all(|size| (0.75..=1.0).contains(&size)));
        // Freezes of the one store within a hundredth of a memtable of the other's.
        let full_at = |store| {
            sizes(store).scan(0.0, |sum, size| {
                *sum += size;
                Some(*sum)
            })
        };
        let close = full_at(7).filter(|at| full_at(8).any(|other| (at - other).abs() < 0.01));
        assert!(close.count() < 10);
    }
}
