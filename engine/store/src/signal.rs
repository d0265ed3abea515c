//! Waiting for a condition that another task will make true.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Poll, Waker};

use parking_lot::Mutex;

/// A wait that times out leaves its waker behind, which keeps the task's memory. At this many, all are woken, and
/// those that still wait register again.
const MAX_WAKERS: usize = 64;

/// Wakes all waiting tasks whenever the state that they check has changed.
#[derive(Debug, Default)]
pub struct Signal {
    waiting: AtomicUsize,
    wakers: Mutex<Vec<Waker>>,
}

impl Signal {
    /// Call after changing the state. Costs one load when no task waits.
    pub fn notify(&self) {
        // Orders the caller's change before the check for waiting tasks; `wait` registers before it
        // checks the state again, so one of the two sees the other.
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

    /// Ready with what `look` finds, as soon as it finds something.
    pub fn wait<T>(&self, mut look: impl FnMut() -> Option<T>) -> impl Future<Output = T> {
        poll_fn(move |context| {
            if let Some(found) = look() {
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
            look().map_or(Poll::Pending, Poll::Ready)
        })
    }

    /// As [`Self::wait`], but `None` once `timeout` is ready.
    pub async fn wait_at_most<T>(
        &self,
        timeout: impl Future<Output = ()>,
        look: impl FnMut() -> Option<T>,
    ) -> Option<T> {
        if self.waiting.load(Ordering::Relaxed) >= MAX_WAKERS {
            self.notify();
        }
        let mut found = pin!(self.wait(look));
        let mut timeout = pin!(timeout);
        poll_fn(|context| match found.as_mut().poll(context) {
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
            runtime.block_on(signal.wait_at_most(async {}, || None::<()>));
        }
        assert!(signal.wakers.lock().len() <= MAX_WAKERS);
    }
}
