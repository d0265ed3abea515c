//! Group commit: one fdatasync serves all waiting tasks.
//!
//! At most one thread syncs a file at a time. A waiter that may block performs the sync itself if none is in progress, and
//! otherwise sleeps until that sync ends. Other waiters register a waker, and the storage's sync thread syncs for them. No
//! waiter depends on another, so dropping one never strands the rest.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

use parking_lot::{Condvar, Mutex};
use trilith::Result;

use super::append::AppendFile;
use crate::embedded::blocking;

pub(super) struct GroupSync {
    synced: AtomicU64,
    state: Mutex<State>,
    finished: Condvar,
}

#[derive(Default)]
struct State {
    is_syncing: bool,
    /// Whether a job for this file is queued on the sync thread.
    is_queued: bool,
    waiters: Vec<Waiter>,
    last_waiter_id: u64,
}

struct Waiter {
    id: u64,
    upto: u64,
    waker: Waker,
}

impl GroupSync {
    pub(super) fn new(synced: u64) -> Self {
        Self {
            synced: AtomicU64::new(synced),
            state: Mutex::default(),
            finished: Condvar::new(),
        }
    }

    /// Returns the number of bytes that survive a power loss.
    #[inline]
    pub(super) fn synced(&self) -> u64 {
        self.synced.load(Ordering::Acquire)
    }
}

impl AppendFile {
    /// Polls until the first `upto` bytes, which must already be written, are synced.
    pub(super) fn poll_synced(
        self: &Arc<Self>,
        upto: u64,
        waiter_id: &mut Option<u64>,
        context: &mut Context<'_>,
    ) -> Poll<Result<()>> {
        if blocking::is_allowed() {
            return Poll::Ready(self.sync_blocking(upto));
        }
        let group = self.group();
        let mut state = group.state.lock();
        if let Some(result) = self.sync_result(upto) {
            return Poll::Ready(result);
        }
        state.register(upto, waiter_id, context.waker());
        let must_schedule = !state.is_syncing && !state.is_queued;
        state.is_queued |= must_schedule;
        drop(state);
        if must_schedule {
            self.schedule_sync();
        }
        Poll::Pending
    }

    fn sync_result(&self, upto: u64) -> Option<Result<()>> {
        if self.group().synced() >= upto {
            return Some(Ok(()));
        }
        self.sync_failure().map(Err)
    }

    /// Blocks until the first `upto` bytes are synced, and performs the sync unless another thread is doing so.
    pub(super) fn sync_blocking(self: &Arc<Self>, upto: u64) -> Result<()> {
        let group = self.group();
        let mut state = group.state.lock();
        loop {
            if let Some(result) = self.sync_result(upto) {
                return result;
            }
            if state.is_syncing {
                group.finished.wait(&mut state);
            } else {
                state.is_syncing = true;
                drop(state);
                self.sync_and_wake();
                state = group.state.lock();
            }
        }
    }

    fn schedule_sync(self: &Arc<Self>) {
        let file = self.clone();
        self.sync_queue.submit(move || {
            let mut state = file.group().state.lock();
            state.is_queued = false;
            // A blocking waiter may have started a sync first. It has either woken the waiters, or schedules this job again
            // when done.
            if state.is_syncing || state.waiters.is_empty() {
                return;
            }
            state.is_syncing = true;
            drop(state);
            file.sync_and_wake();
        });
    }

    /// Syncs all written bytes, and wakes the waiters that the sync covers. The caller must have set `is_syncing`.
    fn sync_and_wake(self: &Arc<Self>) {
        let group = self.group();
        let target = self.written();
        let result = self.sync();
        let mut state = group.state.lock();
        state.is_syncing = false;
        if result.is_ok() {
            group.synced.store(target, Ordering::Release);
        }
        let has_failed = result.is_err();
        let is_done = |waiter: &mut Waiter| has_failed || waiter.upto <= target;
        let completed: Vec<Waiter> = state.waiters.extract_if(.., is_done).collect();
        let must_schedule = !state.waiters.is_empty() && !state.is_queued;
        state.is_queued |= must_schedule;
        drop(state);
        group.finished.notify_all();
        for waiter in completed {
            waiter.waker.wake();
        }
        if must_schedule {
            self.schedule_sync();
        }
    }
}

impl State {
    fn register(&mut self, upto: u64, waiter_id: &mut Option<u64>, waker: &Waker) {
        let is_registered = |waiter: &&mut Waiter| Some(waiter.id) == *waiter_id;
        if let Some(waiter) = self.waiters.iter_mut().find(is_registered) {
            waiter.waker.clone_from(waker);
            return;
        }
        self.last_waiter_id += 1;
        *waiter_id = Some(self.last_waiter_id);
        self.waiters.push(Waiter {
            id: self.last_waiter_id,
            upto,
            waker: waker.clone(),
        });
    }
}
