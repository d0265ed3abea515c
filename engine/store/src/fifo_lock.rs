//! Asynchronous FIFO locks, which can be held across an `.await`.
//!
//! The locks of `async_lock` read the system clock to decide when a starved task gets priority, which would make a
//! simulated node's behaviour depend on the machine's speed. These locks use no clock, so a seed reproduces a run.
#![allow(
    clippy::disallowed_types,
    reason = "the inner mutex is never contended, so it never reads the clock"
)]

use std::collections::VecDeque;
use std::future::poll_fn;
use std::ops::{Deref, DerefMut};
use std::task::{Poll, Waker};

use parking_lot::Mutex;

/// A FIFO lock that guards no data. The task at the front of the queue holds it.
#[derive(Debug, Default)]
pub struct FifoLock(Mutex<WaitQueue>);

#[derive(Debug, Default)]
struct WaitQueue {
    last_ticket: u64,
    tasks: VecDeque<(u64, Option<Waker>)>,
}

/// A task's entry in the queue of a [`FifoLock`]. Dropping it releases the lock, or cancels the wait.
pub struct FifoGuard<'a> {
    lock: &'a FifoLock,
    ticket: u64,
}

impl FifoLock {
    /// Acquires the lock once all earlier tasks have released it or cancelled their wait.
    pub async fn acquire(&self) -> FifoGuard<'_> {
        let guard = self.enqueue();
        poll_fn(|context| {
            let mut queue = self.0.lock();
            if queue.tasks[0].0 == guard.ticket {
                return Poll::Ready(());
            }
            let mut tasks = queue.tasks.iter_mut();
            if let Some((_, waker)) = tasks.find(|(ticket, _)| *ticket == guard.ticket) {
                *waker = Some(context.waker().clone());
            }
            Poll::Pending
        })
        .await;
        guard
    }

    fn enqueue(&self) -> FifoGuard<'_> {
        let mut queue = self.0.lock();
        queue.last_ticket += 1;
        let ticket = queue.last_ticket;
        queue.tasks.push_back((ticket, None));
        FifoGuard { lock: self, ticket }
    }
}

impl Drop for FifoGuard<'_> {
    fn drop(&mut self) {
        let next = {
            let mut queue = self.lock.0.lock();
            let tasks = &mut queue.tasks;
            let index = tasks.iter().position(|(ticket, _)| *ticket == self.ticket);
            tasks.remove(index.expect("a guard is in its lock's queue"));
            let first = tasks.front_mut().filter(|_| index == Some(0));
            first.and_then(|(_, waker)| waker.take())
        };
        if let Some(waker) = next {
            waker.wake();
        }
    }
}

/// An asynchronous FIFO mutex.
#[derive(Debug, Default)]
pub struct FifoMutex<T> {
    queue: FifoLock,
    /// Locked only while `queue` is held, so it is never contended and its own fairness logic never runs.
    value: async_lock::Mutex<T>,
}

/// The guard of a [`FifoMutex`]. Field order matters: `value` is unlocked before the next task acquires the FIFO lock.
pub struct FifoMutexGuard<'a, T> {
    value: async_lock::MutexGuard<'a, T>,
    _guard: FifoGuard<'a>,
}

impl<T> FifoMutex<T> {
    pub(crate) fn new(value: T) -> Self {
        Self {
            queue: FifoLock::default(),
            value: async_lock::Mutex::new(value),
        }
    }

    /// Locks the mutex, after all tasks that requested it earlier.
    pub async fn lock(&self) -> FifoMutexGuard<'_, T> {
        let guard = self.queue.acquire().await;
        FifoMutexGuard {
            value: self.value.lock().await,
            _guard: guard,
        }
    }
}

impl<T> Deref for FifoMutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> DerefMut for FifoMutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.value
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::Context;

    use super::*;

    fn poll_once<F: Future>(task: std::pin::Pin<&mut F>) -> Option<F::Output> {
        match task.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(output) => Some(output),
            Poll::Pending => None,
        }
    }

    #[test]
    fn waiters_acquire_the_lock_in_fifo_order() {
        let lock = FifoMutex::new(0);
        let mut first = poll_once(pin!(lock.lock())).unwrap();
        *first += 1;
        let mut second = pin!(lock.lock());
        assert!(poll_once(second.as_mut()).is_none());
        drop(first);
        let mut late = pin!(lock.lock());
        let overtook = poll_once(late.as_mut()).is_some();
        assert!(!overtook, "a later task overtook a waiter");
        let guard = poll_once(second.as_mut()).unwrap();
        assert_eq!(*guard, 1);
        drop(guard);
        assert!(poll_once(late.as_mut()).is_some());
    }

    #[test]
    fn a_cancelled_waiter_does_not_block_others() {
        let lock = FifoMutex::new(());
        let guard = poll_once(pin!(lock.lock())).unwrap();
        let mut cancelled = Box::pin(lock.lock());
        assert!(poll_once(cancelled.as_mut()).is_none());
        let mut last = pin!(lock.lock());
        assert!(poll_once(last.as_mut()).is_none());
        drop(guard);
        // This task is first in the queue, but is dropped before it takes the lock.
        drop(cancelled);
        assert!(poll_once(last.as_mut()).is_some());
    }
}
