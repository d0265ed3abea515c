//! What applying entries changes, and the lock that gives one task at a time the right to do so.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::task::Poll;

use parking_lot::Mutex;

use super::context::Context;
use super::tree::MemtableWriter;
use super::wal::Pending;
use crate::{Result, Runtime, Storage};

/// With memtables of 64 MiB, replay takes one or two seconds at most.
const BYTES_PER_REPLAYED_RECORD: usize = 16;

/// There is one for each store, and the task that holds it applies. `T` is the layer's scratch space.
pub struct Applier<T> {
    pub(crate) writer: MemtableWriter,
    /// The index and the time of the last entry that was applied from the queue.
    pub(super) index: u64,
    pub(super) time_ms: u64,
    /// The log position after it.
    pub(super) position: u64,
    /// An atomic batch is applied in part. Nothing of it is visible before all of it is applied.
    pub(crate) is_in_batch: bool,
    /// The work that a restart would repeat: see [`Self::add_replay_cost`].
    replay_cost: usize,
    pub(crate) scratch: T,
}

impl<T> Applier<T> {
    /// Counts work that the active memtable stands for, in units of about one record that is read or written. Records
    /// that are overwritten in place do not fill it, but replay has to write each of them again.
    #[inline]
    pub(crate) fn add_replay_cost(&mut self, records: usize) {
        self.replay_cost += records;
    }

    /// Whether a memtable of this capacity stands for so much work that it has to be flushed.
    #[inline]
    pub(super) fn is_replay_long(&self, memtable_bytes: usize) -> bool {
        self.replay_cost >= memtable_bytes / BYTES_PER_REPLAYED_RECORD
    }

    pub(super) fn reset_replay_cost(&mut self) {
        self.replay_cost = 0;
    }
}

/// Holds the applier while no task does. Unlike an async mutex it has no queue: a task whose entry was applied by
/// another one never takes it.
pub(super) struct ApplyLock<T, W> {
    applier: Mutex<Option<Idle<T, W>>>,
    /// How many tasks wait in [`Self::take`], and how often that has returned.
    waiting: AtomicUsize,
    taken: AtomicU64,
}

/// The applier, and an empty buffer for the entries that it takes from the queue.
pub(super) type Idle<T, W> = (Applier<T>, VecDeque<Pending<W>>);

/// Counts one waiting task.
struct Waiting<'a, S: Storage, R: Runtime>(&'a AtomicUsize, &'a Context<S, R>);

impl<S: Storage, R: Runtime> Drop for Waiting<'_, S, R> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, SeqCst);
        self.1.notify();
    }
}

impl<T: Default, W> ApplyLock<T, W> {
    /// The lock of a store whose last applied entry has this index and time.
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
            taken: AtomicU64::new(0),
        }
    }

    #[inline]
    pub(super) fn try_take(&self) -> Option<Idle<T, W>> {
        self.applier.lock().take()
    }

    pub(super) fn is_free(&self) -> bool {
        self.applier.lock().is_some()
    }

    /// The caller has to notify the waiting tasks.
    #[inline]
    pub(super) fn put_back(&self, applier: Option<Idle<T, W>>) {
        *self.applier.lock() = applier;
    }

    /// Waits for the applier. Fails once the store has failed or is closed.
    pub(super) async fn take<S: Storage, R: Runtime>(
        &self,
        context: &Context<S, R>,
    ) -> Result<Idle<T, W>> {
        let attempt = || match context.health.failure() {
            Some(error) => Some(Err(error)),
            None => self.try_take().map(Ok),
        };
        let mut waiting = None;
        let taken = match attempt() {
            Some(taken) => taken?,
            None => {
                self.waiting.fetch_add(1, SeqCst);
                waiting = Some(Waiting(&self.waiting, context));
                context.wait_until(attempt).await?
            }
        };
        self.taken.fetch_add(1, SeqCst);
        drop(waiting);
        Ok(taken)
    }

    /// Yields to other tasks on this thread, then lets a waiting task take the applier first, if there is one.
    pub(super) async fn yield_turn<S: Storage, R: Runtime>(&self, context: &Context<S, R>) {
        let mut has_yielded = false;
        poll_fn(|context| {
            if std::mem::replace(&mut has_yielded, true) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
        let taken = self.taken.load(SeqCst);
        let may_continue = || self.waiting.load(SeqCst) == 0 || self.taken.load(SeqCst) != taken;
        context.wait_until(|| may_continue().then_some(())).await;
    }
}
