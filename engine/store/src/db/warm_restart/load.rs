//! Loads the saved hot keys into memory.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::WarmRestartTask;
use super::format::{self, FilePart, KeysReader};
use crate::{ErrorKind, Result, Runtime, Storage};

/// The number of keys loaded between pauses.
const KEYS_PER_BATCH: u64 = 128;
/// After each batch, the task pauses for as long as the batch took, within these limits. That leaves half of a thread's
/// time, and half of the disk's sequential throughput, to other work.
const MIN_PAUSE: Duration = Duration::from_millis(1);
const MAX_PAUSE: Duration = Duration::from_millis(100);

enum LoadOutcome {
    /// The whole list, of this many keys, was processed.
    Complete(u64),
    /// The memory available for preloading is full.
    Full,
    /// The store is being closed.
    Stopped,
}

impl<S: Storage, R: Runtime> WarmRestartTask<S, R> {
    /// Loads the saved keys. Returns `false` if the store is closing.
    pub(super) async fn load_hot_keys(&self) -> bool {
        let started_at = self.context.runtime.monotonic();
        let outcome = self.try_load_hot_keys().await;
        self.state.is_loading.store(false, Relaxed);
        let keys = self.state.keys_loaded.load(Relaxed);
        let elapsed = self.context.runtime.monotonic().saturating_sub(started_at);
        let took_ms = elapsed.as_millis() as u64;
        match outcome {
            Ok(LoadOutcome::Stopped) => return false,
            Ok(LoadOutcome::Complete(total)) => {
                self.state.keys_saved.store(total, Relaxed);
                tracing::info!(keys, of = total, took_ms, "hot keys loaded");
            }
            Ok(LoadOutcome::Full) => {
                tracing::info!(keys, took_ms, "hot keys loaded until the cache was full");
            }
            Err(error) if matches!(error.kind(), ErrorKind::Corrupt | ErrorKind::Newer) => {
                tracing::warn!(%error, keys, "ignoring the rest of the hot-key list");
            }
            Err(error) => tracing::warn!(%error, keys, "cannot load hot keys"),
        }
        true
    }

    async fn try_load_hot_keys(&self) -> Result<LoadOutcome> {
        let reader = self.context.storage.open(format::object()).await?;
        let mut file = KeysReader::open(reader).await?;
        let mut seen = 0_u64;
        let mut started_at = self.context.runtime.monotonic();
        let mut value = Vec::new();
        loop {
            let mut section = match file.next().await? {
                FilePart::Keys(section) => section,
                FilePart::End(keys) => return Ok(LoadOutcome::Complete(keys)),
            };
            while let Some(key) = section.next() {
                if self.context.is_stopping() {
                    return Ok(LoadOutcome::Stopped);
                }
                if !self.tree.memory().can_preload() {
                    return Ok(LoadOutcome::Full);
                }
                if self.tree.preload(key, &mut value).await? {
                    self.state.keys_loaded.fetch_add(1, Relaxed);
                }
                seen += 1;
                if seen.is_multiple_of(KEYS_PER_BATCH) {
                    self.throttle(started_at).await;
                    started_at = self.context.runtime.monotonic();
                }
            }
        }
    }

    /// Pauses after a batch that began at `started_at`, and for as long as backpressure is throttling writes.
    async fn throttle(&self, started_at: Duration) {
        let runtime = &self.context.runtime;
        let elapsed = runtime.monotonic().saturating_sub(started_at);
        runtime.breathe().await;
        runtime.sleep(elapsed.clamp(MIN_PAUSE, MAX_PAUSE)).await;
        while !self.tree.pressure().is_unthrottled() && !self.context.is_stopping() {
            runtime.sleep(MAX_PAUSE).await;
        }
    }
}
