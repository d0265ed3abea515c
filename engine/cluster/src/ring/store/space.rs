//! Retries operations that replace a range's state, once a second, while the disk is full or the WAL is being repaired.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;

use super::RangeStore;
use trilith_store::{Error, ErrorKind, MaybeSend, Result, Runtime, Storage};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The number of operations waiting for free space, and the latest error.
#[derive(Default)]
pub(super) struct SpaceWaiters {
    count: usize,
    error: Option<Error>,
}

/// Counts an operation as waiting until the guard is dropped.
struct WaitGuard<'a>(&'a Mutex<SpaceWaiters>);

impl<'a> WaitGuard<'a> {
    fn begin(waiters: &'a Mutex<SpaceWaiters>) -> Self {
        waiters.lock().count += 1;
        Self(waiters)
    }
}

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        let mut waiters = self.0.lock();
        waiters.count -= 1;
        if waiters.count == 0 {
            waiters.error = None;
        }
    }
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// The reason, if any, not to submit deferrable work: the WAL is being repaired, a memtable cannot be flushed, or an
    /// operation is waiting for free space. The condition either clears by itself, or fails the waiting operations.
    pub fn transient_error(&self) -> Option<Error> {
        (self.ranges().write_error()).or_else(|| self.inner.space_waiters.lock().error.clone())
    }

    /// Awaits `work`, but cancels it if the store cannot log or apply entries while `work` is pending. That condition may
    /// last as long as the disk is full.
    ///
    /// # Errors
    /// The error that makes the store unwritable.
    pub(in crate::ring) async fn cancel_if_unwritable<T>(
        &self,
        work: impl Future<Output = T>,
    ) -> Result<T> {
        let mut work = pin!(work);
        let ranges = self.ranges();
        let mut failed = pin!(ranges.context().wait_until(|| ranges.write_error()));
        poll_fn(|context| match work.as_mut().poll(context) {
            Poll::Ready(result) => Poll::Ready(Ok(result)),
            Poll::Pending => failed.as_mut().poll(context).map(Err),
        })
        .await
    }

    /// Retries an operation until there is enough free space, and enough file descriptors.
    pub(in crate::ring) async fn retry_when_full<T, F>(
        &self,
        mut attempt: impl FnMut() -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>> + MaybeSend,
    {
        let mut guard = None;
        loop {
            let error = match attempt().await {
                Err(error) if self.is_transient(&error) => error,
                result => return result,
            };
            self.ranges().drop_retained_if_full(&error).await;
            guard.get_or_insert_with(|| WaitGuard::begin(&self.inner.space_waiters));
            self.inner.space_waiters.lock().error = Some(error);
            self.ranges().context().sleep(RETRY_INTERVAL).await;
        }
    }

    fn is_transient(&self, error: &Error) -> bool {
        // If only the store's own deletes can free space (as under a browser's quota), a new store would wait forever.
        let is_final = self.ranges().keeps_reserve() && !self.has_had_replica();
        !self.ranges().has_stopped()
            && !is_final
            && matches!(
                error.kind(),
                ErrorKind::Full | ErrorKind::ReadOnly | ErrorKind::OutOfDescriptors
            )
    }
}
