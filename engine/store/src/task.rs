//! Futures as trait objects.

use crate::MaybeSend;

/// A future that is `Send` where the host has threads. `dyn Future + MaybeSend` is not a valid type, but `dyn Task` is.
pub trait Task<T = ()>: Future<Output = T> + MaybeSend {}

impl<T, F: Future<Output = T> + MaybeSend> Task<T> for F {}

/// Lets other tasks run between the steps of long work, on a thread that serves clients and in a browser alike.
pub async fn yield_now(runtime: &impl crate::Runtime) {
    runtime.breathe().await;
    // An executor that has runnable tasks checks for I/O only once in many polls: tokio, in 61.
    for _ in 0..16 {
        runtime.let_others_go().await;
    }
}
