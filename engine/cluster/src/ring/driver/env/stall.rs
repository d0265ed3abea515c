//! Detects a stalled disk: one on which a single operation has exceeded the stall timeout (rule 16).

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::Poll;

use parking_lot::Mutex;

use super::Env;
use trilith_redis::command::Task;
use trilith_store::storage::Operation;
use trilith_store::{Error, ErrorKind, MaybeSync, Runtime, Storage};

/// The most that one check adds to an operation's age, so that a process suspension does not count as disk latency.
const MAX_AGE_INCREMENT_MS: u64 = 250;
/// How long a request waits for a stalled disk before it tries another node. The wait lets reads complete on a disk
/// where only syncs hang.
const STALL_GRACE_MS: u64 = 250;

/// A condition that a waiting task evaluates.
pub trait Predicate: Fn() -> bool + MaybeSync {}

impl<F: Fn() -> bool + MaybeSync> Predicate for F {}

/// Tracks the oldest disk operation, and whether it has exceeded the stall timeout.
#[derive(Default)]
pub struct StallDetector {
    is_stalled: AtomicBool,
    oldest: Mutex<Option<TimedOperation>>,
}

struct TimedOperation {
    operation: Operation,
    age_ms: u64,
    checked_ms: u64,
}

impl StallDetector {
    /// Updates the age of the oldest operation. Returns whether the disk has stalled or recovered since the last call.
    fn update(&self, operation: Option<Operation>, now_ms: u64, timeout_ms: u64) -> bool {
        let mut oldest = self.oldest.lock();
        let before = (oldest.take()).filter(|timed| Some(&timed.operation) == operation.as_ref());
        let age_ms = before.map_or(0, |timed| {
            let elapsed_ms = now_ms.saturating_sub(timed.checked_ms);
            timed.age_ms + elapsed_ms.min(MAX_AGE_INCREMENT_MS)
        });
        *oldest = operation.map(|operation| TimedOperation {
            operation,
            age_ms,
            checked_ms: now_ms,
        });
        let is_stalled = age_ms >= timeout_ms;
        self.is_stalled.swap(is_stalled, SeqCst) != is_stalled
    }

    #[inline]
    pub fn is_stalled(&self) -> bool {
        self.is_stalled.load(SeqCst)
    }

    /// Returns an error that names the hung operation, if the disk has stalled.
    pub fn error(&self) -> Option<Error> {
        let oldest = self.oldest.lock();
        let TimedOperation {
            operation, age_ms, ..
        } = oldest.as_ref().filter(|_| self.is_stalled())?;
        let detail = format!("the disk has not responded for {} s", age_ms / 1000);
        let error = Error::new(ErrorKind::Failed, operation.action, detail);
        Some(match &operation.object {
            Some(object) => error.on(object.clone()),
            None => error,
        })
    }
}

impl<S: Storage, R: Runtime> Env<S, R> {
    /// Times the oldest disk operation. Returns whether the disk has stalled or recovered since the last call.
    pub fn check_disk(&self) -> bool {
        let context = self.store.ranges().context();
        let timeout_ms = (self.options.health.stall_timeout.as_millis() as u64).max(1);
        let operation = self.store.oldest_operation();
        if !self.stall.update(operation, self.now_ms(), timeout_ms) {
            return false;
        }
        match self.stall.error() {
            Some(error) => tracing::warn!(
                %error,
                "disk has stalled; this node is not ready, and hands its ranges over if other nodes can lead them"
            ),
            None => tracing::info!("disk is responding again"),
        }
        context.notify();
        true
    }

    /// Awaits `work`, but returns `None` if the disk has stalled and another node `can_take_over`.
    ///
    /// The caller pins the work in place. Moving it here would copy a large future for every request.
    pub fn unless_stalled<'a, F: Future>(
        &'a self,
        mut work: Pin<&'a mut F>,
        can_take_over: &'a dyn Predicate,
    ) -> impl Future<Output = Option<F::Output>> {
        let mut stalled = None;
        poll_fn(move |context| match work.as_mut().poll(context) {
            Poll::Ready(output) => Poll::Ready(Some(output)),
            Poll::Pending => {
                let stalled = stalled.get_or_insert_with(|| self.await_stall(can_take_over));
                stalled.as_mut().poll(context).map(|()| None)
            }
        })
    }

    fn await_stall<'a>(&'a self, can_take_over: &'a dyn Predicate) -> Pin<Box<dyn Task + 'a>> {
        Box::pin(async move {
            loop {
                let is_stalled = || self.stall.is_stalled().then_some(());
                self.store.ranges().context().wait_until(is_stalled).await;
                self.sleep_ms(STALL_GRACE_MS).await;
                if self.stall.is_stalled() && can_take_over() {
                    return;
                }
            }
        })
    }
}
