//! Stalls: durable entries that cannot be applied yet, because memory is full of memtables that wait to be flushed, or
//! because a table cannot be opened.
//!
//! If the flush keeps failing, a stall lasts as long as the disk is full. So no task waits for memory while it holds the
//! right to apply, and clients do not wait for the end of such a stall.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use super::applier::Applying;
use super::core::Core;
use super::machine::Machine;
use super::stats::{APPLY, Counters};
use crate::{Error, ErrorKind, Result, Runtime, Storage};

/// Memtables that may wait to be flushed before more is applied.
const MAX_FROZEN: usize = 2;

/// How long an entry waits for a file descriptor before it runs again.
const DESCRIPTOR_RETRY: Duration = Duration::from_millis(100);

/// Withdraws the error of an entry that waits for a descriptor, also if its task is dropped.
struct Reported<'a>(&'a Counters);

impl Drop for Reported<'_> {
    fn drop(&mut self) {
        self.0.set_background_error(APPLY, None);
    }
}

impl<S: Storage, R: Runtime, M: Machine> Core<S, R, M> {
    /// Whether a memtable has to be flushed before the next entry is applied.
    pub(super) fn lacks_memory(&self) -> bool {
        self.tree.frozen.lock().len() >= MAX_FROZEN
    }

    /// `Ok` if there is memory for the next entry, an error if there never will be, and `None` until either is known.
    pub(super) fn check_memory(&self) -> Option<Result<()>> {
        if !self.lacks_memory() {
            return Some(Ok(()));
        }
        if let Some(error) = self.health.failure() {
            return Some(Err(error));
        }
        if self.work.stopping.load(SeqCst) {
            let detail = "the store is being closed";
            return Some(Err(Error::new(ErrorKind::Closed, "applying", detail)));
        }
        // Without its log nothing is flushed.
        self.log.commit.lock().broken.clone().map(Err)
    }

    /// The error that stalls the store, or will once memory is full. It refuses writes, and its kind says so.
    pub(crate) fn stall_error(&self) -> Option<Error> {
        let error = (self.counters.flush_error()).or_else(|| self.counters.error_of(APPLY))?;
        Some(match error.kind() {
            ErrorKind::Full => error,
            _ => error.into_kind(ErrorKind::ReadOnly),
        })
    }

    /// Whether an error keeps entries from being applied right now.
    pub(super) fn is_stalled(&self) -> bool {
        self.counters.error_of(APPLY).is_some()
            || (self.counters.flush_error().is_some() && self.lacks_memory())
    }

    /// Waits before an entry whose read has failed runs again. Returns the error instead unless descriptors ran out: a
    /// committed entry cannot be skipped, and that shortage is no reason to stop the store.
    pub(super) async fn await_descriptor(&self, error: Error) -> Result<()> {
        if error.kind() != ErrorKind::OutOfDescriptors || self.work.stopping.load(SeqCst) {
            return Err(error);
        }
        self.counters.set_background_error(APPLY, Some(error));
        let _reported = Reported(&self.counters);
        self.changed.notify();
        self.nap(DESCRIPTOR_RETRY).await;
        Ok(())
    }
}

impl<S: Storage, R: Runtime, M: Machine> Applying<'_, S, R, M> {
    /// Waits until there is memory for the next entry. Other tasks may take the right to apply meanwhile.
    pub(crate) async fn with_memory(mut self) -> Result<Self> {
        let core = self.core;
        while core.lacks_memory() {
            // The flush waits for the counts, and only the holder of the right to apply can correct them.
            core.count_while_applying().await?;
            drop(self);
            core.changed.wait(|| core.check_memory()).await?;
            self = core.begin_apply().await?;
        }
        Ok(self)
    }
}
