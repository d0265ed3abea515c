//! Futures as trait objects, and helpers for yielding and timeouts.

use std::future::{pending, poll_fn};
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use crate::{MaybeSend, Runtime};

/// A future that is `Send` where the host has threads. `dyn Future + MaybeSend` is not a valid type, but `dyn Task` is.
pub trait Task<T = ()>: Future<Output = T> + MaybeSend {}

impl<T, F: Future<Output = T> + MaybeSend> Task<T> for F {}

/// Yields to other tasks during long-running work, both on a thread that serves clients and in a browser.
pub async fn yield_now(runtime: &impl Runtime) {
    runtime.breathe().await;
    // An executor with runnable tasks checks for I/O only occasionally: tokio does so every 61 polls.
    for _ in 0..16 {
        runtime.let_others_go().await;
    }
}

/// Completes once the process has run for `timeout`, or never if that is `None`.
///
/// The timer sleeps in short intervals, and an interval that ends late counts only for its nominal length. Suspension or
/// CPU starvation, during which the operation could not complete either, therefore does not use up the timeout.
pub async fn stall_timer(runtime: impl Runtime, timeout: Option<Duration>) {
    const INTERVALS: u32 = 20;
    let Some(timeout) = timeout else {
        return pending().await;
    };
    for _ in 0..INTERVALS {
        runtime.sleep(timeout / INTERVALS).await;
    }
}

/// Returns the output of `work`, or `None` if `timer` completes first. The work can be awaited again in that case.
pub fn with_timeout<'a, T>(
    mut work: Pin<&'a mut dyn Task<T>>,
    mut timer: Pin<&'a mut dyn Task>,
) -> impl Future<Output = Option<T>> {
    poll_fn(move |context| match work.as_mut().poll(context) {
        Poll::Ready(output) => Poll::Ready(Some(output)),
        Poll::Pending => timer.as_mut().poll(context).map(|()| None),
    })
}
