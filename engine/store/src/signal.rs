//! An asynchronous condition variable.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Poll, Waker};

use parking_lot::Mutex;

/// A wait that times out leaves its waker registered, which keeps the task's memory allocated. At this limit all wakers are
/// woken, and the tasks that are still waiting register again.
const MAX_WAKERS: usize = 64;

/// Wakes all waiting tasks whenever the state that they check has changed.
#[derive(Debug, Default)]
pub struct Signal {
    waiting: AtomicUsize,
    wakers: Mutex<Vec<Waker>>,
}

impl Signal {
    /// Wakes all waiting tasks. Call this after changing the state. Costs one load if no task is waiting.
    pub fn notify(&self) {
        // Orders the caller's change before the check for waiters. `wait` registers before it rechecks the state, so at
        // least one side observes the other.
        std::sync::atomic::fence(Ordering::SeqCst);
        if self.waiting.load(Ordering::Relaxed) == 0 {
            return;
        }
        let wakers = {
            let mut wakers = self.wakers.lock();
            self.waiting.store(0, Ordering::Relaxed);
            std::mem::take(&mut *wakers)
        };
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Waits until `check` returns `Some`, and returns its value.
    pub fn wait<T>(&self, mut check: impl FnMut() -> Option<T>) -> impl Future<Output = T> {
        poll_fn(move |context| {
            if let Some(found) = check() {
                return Poll::Ready(found);
            }
            {
                let mut wakers = self.wakers.lock();
                if !wakers.iter().any(|waker| waker.will_wake(context.waker())) {
                    wakers.push(context.waker().clone());
                }
                self.waiting.store(wakers.len(), Ordering::Relaxed);
            }
            std::sync::atomic::fence(Ordering::SeqCst);
            check().map_or(Poll::Pending, Poll::Ready)
        })
    }

    /// Like [`Self::wait`], but returns `None` if `timeout` completes first.
    pub async fn wait_timeout<T>(
        &self,
        timeout: impl Future<Output = ()>,
        check: impl FnMut() -> Option<T>,
    ) -> Option<T> {
        if self.waiting.load(Ordering::Relaxed) >= MAX_WAKERS {
            self.notify();
        }
        let mut wait = pin!(self.wait(check));
        let mut timeout = pin!(timeout);
        poll_fn(|context| match wait.as_mut().poll(context) {
            Poll::Ready(found) => Poll::Ready(Some(found)),
            Poll::Pending => timeout.as_mut().poll(context).map(|()| None),
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::TestRuntime;

    #[test]
    fn waits_that_time_out_do_not_accumulate_wakers() {
        let (runtime, signal) = (TestRuntime::new(1), Signal::default());
        for _ in 0..10 * MAX_WAKERS {
            runtime.block_on(signal.wait_timeout(async {}, || None::<()>));
        }
        assert!(signal.wakers.lock().len() <= MAX_WAKERS);
    }
}
