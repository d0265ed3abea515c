//! Running the async API without an async runtime.
//!
//! A thread can be marked as allowed to block. [`FileStorage`](crate::FileStorage) then reads and syncs directly on
//! that thread, inside `poll`, which saves two context switches per operation. Never mark a worker thread of an async
//! runtime.

use std::cell::Cell;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};

thread_local! {
    static ALLOWED: Cell<bool> = const { Cell::new(false) };
    static PARKER: Cell<Option<Parker>> = const { Cell::new(None) };
}

/// Returns `true` if the current thread may block on disk I/O inside `poll`.
#[inline]
pub fn is_allowed() -> bool {
    ALLOWED.get()
}

/// Allows the current thread to block until the returned guard is dropped.
pub fn allow() -> AllowGuard {
    AllowGuard {
        previous: ALLOWED.replace(true),
    }
}

/// The guard returned by [`allow`]. Dropping it restores the thread's previous setting.
#[must_use]
#[derive(Debug)]
pub struct AllowGuard {
    previous: bool,
}

#[doc(hidden)]
pub type Allowed = AllowGuard;

impl Drop for AllowGuard {
    fn drop(&mut self) {
        ALLOWED.set(self.previous);
    }
}

/// Runs `future` to completion on the current thread.
///
/// Disk I/O runs directly on this thread, so do not call this from an async task. The overhead for a future that is
/// immediately ready is a few nanoseconds.
///
/// # Examples
///
/// ```
/// assert_eq!(trilith_server::block_on(async { 40 + 2 }), 42);
/// ```
pub fn block_on<F: Future>(future: F) -> F::Output {
    let _allowed = allow();
    // Take the parker, so that a nested call creates its own and cannot consume a wake-up meant for this one.
    let parker = PARKER.take().unwrap_or_else(Parker::new);
    let mut future = pin!(future);
    let mut context = Context::from_waker(&parker.waker);
    let output = loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut context) {
            break output;
        }
        parker.park();
    };
    PARKER.set(Some(parker));
    output
}

struct Parker {
    signal: Arc<Signal>,
    waker: Waker,
}

impl Parker {
    fn new() -> Self {
        let signal = Arc::new(Signal {
            thread: thread::current(),
            woken: AtomicBool::new(false),
        });
        Self {
            waker: Waker::from(signal.clone()),
            signal,
        }
    }

    fn park(&self) {
        while !self.signal.woken.swap(false, Ordering::Acquire) {
            thread::park();
        }
    }
}

struct Signal {
    thread: Thread,
    woken: AtomicBool,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        // If a wake-up is already pending, another unpark is unnecessary.
        if !self.woken.swap(true, Ordering::Release) {
            self.thread.unpark();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_wake_from_another_thread_resumes_the_future() {
        let mut started = false;
        let output = block_on(poll_fn(|context| {
            if started {
                return Poll::Ready(7);
            }
            started = true;
            let waker = context.waker().clone();
            thread::spawn(move || {
                thread::sleep(Duration::from_millis(5));
                waker.wake();
            });
            Poll::Pending
        }));
        assert_eq!(output, 7);
    }

    #[test]
    fn a_nested_call_does_not_consume_the_outer_wake_up() {
        let mut started = false;
        block_on(poll_fn(|context| {
            if started {
                return Poll::Ready(());
            }
            started = true;
            context.waker().wake_by_ref();
            let mut inner_started = false;
            block_on(poll_fn(|context| {
                if inner_started {
                    return Poll::Ready(());
                }
                inner_started = true;
                context.waker().wake_by_ref();
                Poll::Pending
            }));
            Poll::Pending
        }));
    }

    #[test]
    fn blocking_is_allowed_only_inside_block_on() {
        assert!(!is_allowed());
        block_on(async {
            assert!(is_allowed());
            block_on(async {});
            assert!(is_allowed());
        });
        assert!(!is_allowed());
    }
}
