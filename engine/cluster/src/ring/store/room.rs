//! Operations that replace a range's state wait while the store has no room or its log is being repaired, and are tried
//! again each second.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;

use super::RangeStore;
use trilith_store::{Error, ErrorKind, MaybeSend, Result, Runtime, Storage};

/// From one attempt to the next.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// How many operations wait for room, and why.
#[derive(Default)]
pub(super) struct Waits {
    waiting: usize,
    error: Option<Error>,
}

/// An operation that waits, until this is dropped.
struct Wait<'a>(&'a Mutex<Waits>);

impl<'a> Wait<'a> {
    fn begin(waits: &'a Mutex<Waits>) -> Self {
        waits.lock().waiting += 1;
        Self(waits)
    }
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        let mut waits = self.0.lock();
        waits.waiting -= 1;
        if waits.waiting == 0 {
            waits.error = None;
        }
    }
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Why nothing should be asked of the store that can wait, if there is a reason: its log is being repaired, its
    /// memory cannot be flushed, or an operation waits for room. The reason passes by itself, or becomes an error of
    /// what waits.
    pub fn trouble(&self) -> Option<Error> {
        (self.ranges().write_error()).or_else(|| self.inner.waits.lock().error.clone())
    }

    /// Awaits `work`, but drops it if it has to wait while entries cannot be logged or applied: that may last as long as
    /// the disk is full.
    ///
    /// # Errors
    /// Why they cannot.
    pub(in crate::ring) async fn unless_unwritable<T>(
        &self,
        work: impl Future<Output = T>,
    ) -> Result<T> {
        let mut work = pin!(work);
        let mut failed = pin!(
            self.ranges()
                .context()
                .wait_until(|| self.ranges().write_error())
        );
        poll_fn(|context| match work.as_mut().poll(context) {
            Poll::Ready(done) => Poll::Ready(Ok(done)),
            Poll::Pending => failed.as_mut().poll(context).map(Err),
        })
        .await
    }

    /// Repeats an operation until there are room and file descriptors for it.
    pub(in crate::ring) async fn with_room<T, F>(&self, mut attempt: impl FnMut() -> F) -> Result<T>
    where
        F: Future<Output = Result<T>> + MaybeSend,
    {
        let mut waits = None;
        loop {
            let error = match attempt().await {
                Err(error) if self.may_pass(&error) => error,
                done => return done,
            };
            self.ranges().drop_retained_if_full(&error).await;
            waits.get_or_insert_with(|| Wait::begin(&self.inner.waits));
            self.inner.waits.lock().error = Some(error);
            self.ranges().context().sleep(AGAIN_AFTER).await;
        }
    }

    fn may_pass(&self, error: &Error) -> bool {
        // Only deletes make room where there is a reserve, and a new store has nothing to delete.
        let is_final = self.ranges().keeps_reserve() && !self.is_used();
        !self.ranges().has_stopped()
            && !is_final
            && matches!(
                error.kind(),
                ErrorKind::Full | ErrorKind::ReadOnly | ErrorKind::OutOfDescriptors
            )
    }
}
