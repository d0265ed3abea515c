//! The apply state, and the lock that serialises access to it.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::task::Poll;

use parking_lot::Mutex;

use super::context::Context;
use super::tree::MemtableWriter;
use super::wal::PendingEntry;
use crate::{Result, Runtime, Storage};

/// Converts the memtable size to a limit on replay cost. With 64 MiB memtables, replay takes at most one or two seconds.
const BYTES_PER_REPLAYED_RECORD: usize = 16;

/// The apply state of a store. Only the task that holds it may apply entries. `T` is the layer's scratch space.
pub struct Applier<T> {
    pub(crate) writer: MemtableWriter,
    /// The index and the time of the last entry that was applied from the queue.
    pub(super) index: u64,
    pub(super) time_ms: u64,
    /// The WAL position after the last applied entry.
    pub(super) position: u64,
    /// Whether an atomic batch is partially applied. None of it is visible until all of it is applied.
    pub(crate) is_in_batch: bool,
    /// The work that a restart would repeat: see [`Self::add_replay_cost`].
    replay_cost: usize,
    pub(crate) scratch: T,
}

impl<T> Applier<T> {
    /// Adds to the work that replaying the active memtable would take, in units of about one record read or written.
    /// In-place overwrites do not fill the memtable, but replay has to repeat each of them.
    #[inline]
    pub(crate) fn add_replay_cost(&mut self, records: usize) {
        self.replay_cost += records;
    }

    /// Whether the replay cost is so high that a memtable of this capacity has to be flushed.
    #[inline]
    pub(super) fn exceeds_replay_limit(&self, memtable_bytes: usize) -> bool {
        self.replay_cost >= memtable_bytes / BYTES_PER_REPLAYED_RECORD
    }

    pub(super) fn reset_replay_cost(&mut self) {
        self.replay_cost = 0;
    }
}

/// Stores the applier while no task holds it. Unlike an async mutex it has no queue: a task whose entry was applied by
/// another task never acquires it.
pub(super) struct ApplyLock<T, W> {
    applier: Mutex<Option<IdleApplier<T, W>>>,
    /// The number of tasks waiting in [`Self::take`], and the number of times that it has succeeded.
    waiting: AtomicUsize,
    acquisitions: AtomicU64,
}

/// The applier, and an empty buffer for the entries that it takes from the queue.
pub(super) type IdleApplier<T, W> = (Applier<T>, VecDeque<PendingEntry<W>>);

struct WaiterGuard<'a, S: Storage, R: Runtime>(&'a AtomicUsize, &'a Context<S, R>);

impl<S: Storage, R: Runtime> Drop for WaiterGuard<'_, S, R> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, SeqCst);
        self.1.notify();
    }
}

impl<T: Default, W> ApplyLock<T, W> {
    /// Creates the lock for a store whose last applied entry has this index and time.
    pub(super) fn new(writer: MemtableWriter, index: u64, time_ms: u64) -> Self {
        let applier = Applier {
            writer,
            index,
            time_ms,
            position: 0,
            is_in_batch: false,
            replay_cost: 0,
            scratch: T::default(),
        };
        Self {
            applier: Mutex::new(Some((applier, VecDeque::new()))),
            waiting: AtomicUsize::new(0),
            acquisitions: AtomicU64::new(0),
        }
    }

    #[inline]
    pub(super) fn try_take(&self) -> Option<IdleApplier<T, W>> {
        self.applier.lock().take()
    }

    pub(super) fn is_free(&self) -> bool {
        self.applier.lock().is_some()
    }

    /// Releases the applier. The caller has to notify the waiting tasks.
    #[inline]
    pub(super) fn release(&self, applier: Option<IdleApplier<T, W>>) {
        *self.applier.lock() = applier;
    }

    /// Waits for the applier. Fails once the store has failed or is closed.
    pub(super) async fn take<S: Storage, R: Runtime>(
        &self,
        context: &Context<S, R>,
    ) -> Result<IdleApplier<T, W>> {
        let attempt = || match context.health.failure() {
            Some(error) => Some(Err(error)),
            None => self.try_take().map(Ok),
        };
        let mut waiting = None;
        let taken = match attempt() {
            Some(taken) => taken?,
            None => {
                self.waiting.fetch_add(1, SeqCst);
                waiting = Some(WaiterGuard(&self.waiting, context));
                context.wait_until(attempt).await?
            }
        };
        self.acquisitions.fetch_add(1, SeqCst);
        drop(waiting);
        Ok(taken)
    }

    /// Yields to other tasks on this thread, then lets a waiting task take the applier first, if there is one.
    pub(super) async fn yield_to_waiter<S: Storage, R: Runtime>(&self, context: &Context<S, R>) {
        let mut has_yielded = false;
        poll_fn(|context| {
            if std::mem::replace(&mut has_yielded, true) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
        let before = self.acquisitions.load(SeqCst);
        let is_next = || self.waiting.load(SeqCst) == 0 || self.acquisitions.load(SeqCst) != before;
        context.wait_until(|| is_next().then_some(())).await;
    }
}
