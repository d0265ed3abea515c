//! The [`Runtime`] trait, through which the store gets time, randomness and background tasks.

use std::sync::Arc;
use std::time::Duration;

use crate::storage::{MaybeSend, MaybeSync};

/// The class of a background task. A runtime can give each class its own thread or priority.
///
/// An embedded store uses only `Flush`, `Compaction`, `Upkeep` and `Warm`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Work {
    /// Writing immutable memtables to SSTables. Writes stall if this falls behind.
    Flush,
    /// Merging SSTables. Long-running, low priority.
    Compaction,
    /// Short maintenance tasks: syncing, rotating and repairing the WAL, expiring keys, checking free space and
    /// prefaulting memory.
    Upkeep,
    /// Transferring, comparing and removing replicas in a cluster. Long-running, low priority.
    Copies,
    /// Cluster timers and storage completions. These tasks are short and must not share a thread with anything that
    /// blocks, because a node that responds late is considered down.
    Ring,
    /// Appending to the AOF, about once per second. Flushes wait for this task.
    Archive,
    /// Writing an RDB snapshot or rewriting the AOF. One task at a time; long-running, low priority.
    Dump,
    /// Saving the hot-key list and loading those keys after a restart. One task, low priority.
    Warm,
}

/// Tracks whether a client is waiting for one class of [`Work`]. See [`Runtime::expedite`].
#[derive(Debug, Default)]
pub struct Urgency(Arc<()>);

impl Urgency {
    /// Marks the work as urgent until the result is dropped.
    pub fn raise(&self) -> UrgencyGuard {
        UrgencyGuard {
            _urgency: Some(Arc::clone(&self.0)),
        }
    }

    /// Returns whether any result of [`raise`](Self::raise) still exists.
    pub fn is_raised(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}

/// A guard that keeps a class of [`Work`] urgent. The default value has no effect.
#[must_use]
#[derive(Debug, Default)]
pub struct UrgencyGuard {
    _urgency: Option<Arc<()>>,
}

/// Clocks, randomness and task scheduling for a store.
///
/// The store has no other source of these, so a deterministic runtime makes the store deterministic.
/// `trilith_server::NativeRuntime` implements this trait with operating system threads.
pub trait Runtime: Clone + MaybeSend + MaybeSync + 'static {
    /// Returns the time elapsed since an arbitrary fixed point. It must never decrease.
    fn monotonic(&self) -> Duration;

    /// Returns the wall-clock time in milliseconds since the Unix epoch.
    ///
    /// This is called on every read of a key that has a TTL. Use the same clock as the application: with a coarse
    /// clock that lags behind it, keys outlive their TTL.
    fn wall_ms(&self) -> u64;

    /// Returns a new random number on each call.
    fn seed(&self) -> u64;

    /// Returns a future that completes after `time`.
    fn sleep(&self, time: Duration) -> impl Future<Output = ()> + MaybeSend;

    /// Returns a future that completes when the timeout of a client's blocking command ends, `time` after `start` on the
    /// monotonic clock.
    ///
    /// Only server nodes call this. A runtime for tests can end these timeouts early without affecting the node's own.
    fn client_timeout(
        &self,
        start: Duration,
        time: Duration,
    ) -> impl Future<Output = ()> + MaybeSend {
        self.sleep((start + time).saturating_sub(self.monotonic()))
    }

    /// Yields, so that other work can run. Long-running tasks call this periodically.
    ///
    /// It may complete immediately if the task has its own thread. In a browser it should yield to the event loop.
    fn breathe(&self) -> impl Future<Output = ()> + MaybeSend;

    /// Yields to the other runnable tasks on this thread, so that their writes can be grouped with the caller's.
    ///
    /// Only server nodes call this. The default completes immediately, which is enough unless many tasks share a
    /// thread.
    fn let_others_go(&self) -> impl Future<Output = ()> + MaybeSend {
        std::future::ready(())
    }

    /// Runs `task` in the background, on the thread or queue assigned to `work`.
    fn spawn<F: Future<Output = ()> + MaybeSend + 'static>(&self, work: Work, task: F);

    /// Reports that a client is waiting for low-priority `work`, or is about to, until the result is dropped.
    ///
    /// A runtime that slows such work down must run it at the clients' priority meanwhile. The default does nothing.
    fn expedite(&self, work: Work) -> UrgencyGuard {
        let _ = work;
        UrgencyGuard::default()
    }

    /// Hints that a large, long-lived, randomly accessed memory region would benefit from huge pages.
    ///
    /// Called once per region. It must not change the region's contents. The default does nothing.
    fn advise_huge(&self, start: *const u8, bytes: usize) {
        let _ = (start, bytes);
    }

    /// Hints that part of such a region is about to be written for the first time, so its pages can be prefaulted.
    ///
    /// It must not change the region's contents. The default does nothing.
    fn populate(&self, start: *const u8, bytes: usize) {
        let _ = (start, bytes);
    }

    /// Hints that part of such a region is unused, so its pages can be returned to the operating system.
    ///
    /// The memory must remain writable. The default does nothing.
    ///
    /// # Safety
    /// The range must be valid, allocated memory, and no code may rely on its contents, which may be zeroed.
    unsafe fn release(&self, start: *const u8, bytes: usize) {
        let _ = (start, bytes);
    }
}
