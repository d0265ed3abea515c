//! Timeouts and other waiting primitives that work on any executor.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use event_listener::Event;
use futures_lite::future::or;
use trilith_store::Runtime as _;

use crate::Platform;

pub async fn sleep(host: &impl Platform, time: Duration) {
    host.store().db().runtime().sleep(time).await;
}

/// The output of `work`, or `None` if `interrupt` completes first. `work` wins a tie.
pub async fn interruptible<T>(interrupt: impl Future, work: impl Future<Output = T>) -> Option<T> {
    let interrupted = async {
        interrupt.await;
        None
    };
    or(async { Some(work.await) }, interrupted).await
}

/// The output of `work`, or `None` if it takes longer than `limit`.
pub async fn timeout<T>(
    host: &impl Platform,
    limit: Duration,
    work: impl Future<Output = T>,
) -> Option<T> {
    // Boxed, because each level of `async` above would hold another copy of a large future.
    interruptible(sleep(host, limit), Box::pin(work)).await
}

/// The period in which a change of the cluster map may be retried. A later attempt could undo a change that the client,
/// having timed out, made through another node. A proposal in flight is safe: it fails if the value it replaces has changed.
pub struct RetryWindow {
    end: Duration,
}

impl RetryWindow {
    /// Equal to the time that a write may wait for its leader.
    const LENGTH: Duration = Duration::from_secs(5);

    pub fn open(host: &impl Platform) -> Self {
        let end = host.store().db().runtime().monotonic() + Self::LENGTH;
        Self { end }
    }

    pub fn is_expired(&self, host: &impl Platform) -> bool {
        host.store().db().runtime().monotonic() > self.end
    }
}

/// A flag that is set once, and can be waited for.
#[derive(Debug, Default)]
pub struct Latch {
    is_set: AtomicBool,
    event: Event,
}

impl Latch {
    pub fn set(&self) {
        self.is_set.store(true, SeqCst);
        self.event.notify(usize::MAX);
    }

    #[inline]
    pub fn is_set(&self) -> bool {
        self.is_set.load(SeqCst)
    }

    pub async fn wait(&self) {
        let listener = self.event.listen();
        if !self.is_set() {
            listener.await;
        }
    }
}
