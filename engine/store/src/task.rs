//! Futures as trait objects, and helpers for yielding and timeouts.

use std::future::{pending, poll_fn};
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use crate::{MaybeSend, Runtime};

/// A future that is `Send` where the host has threads. `dyn Future + MaybeSend` is not a valid type, but `dyn Task` is.
pub trait Task<T = ()>: Future<Output = T> + MaybeSend {}

impl<T, F: Future<Output = T> + MaybeSend> Task<T> for F {}

/// Lets other tasks run between the steps of long work, on a thread that serves clients and in a browser alike.
pub async fn yield_now(runtime: &impl Runtime) {
    runtime.breathe().await;
    // An executor that has runnable tasks checks for I/O only once in many polls: tokio, in 61.
    for _ in 0..16 {
        runtime.let_others_go().await;
    }
}

/// Completes once the process has run for `timeout`, or never if that is `None`.
///
/// The time passes in steps, and a step that ends late counts only once. A suspension or a lack of CPU time, during which
/// an operation could not complete either, therefore does not use up the timeout.
pub async fn stall_timer(runtime: impl Runtime, timeout: Option<Duration>) {
    const STEPS: u32 = 20;
    let Some(timeout) = timeout else {
        return pending().await;
    };
    for _ in 0..STEPS {
        runtime.sleep(timeout / STEPS).await;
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
