//! Reads the keys that were in use back into memory.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::Task;
use super::format::{self, KeysReader, Next};
use crate::{ErrorKind, Result, Runtime, Storage};

/// Keys that are read before the task pauses.
const KEYS_AT_ONCE: u64 = 128;
/// Between two such slices it pauses for as long as the last took, within these limits. So half of a thread's time is
/// left to other work, and half of what a disk does sequentially.
const PAUSE_LEAST: Duration = Duration::from_millis(1);
const PAUSE_MOST: Duration = Duration::from_millis(100);

/// How reading back has ended.
enum Ended {
    /// All keys were read.
    All(u64),
    /// The memory that may be filled ahead of need is full.
    Full,
    /// The store is being closed.
    Stopped,
}

impl<S: Storage, R: Runtime> Task<S, R> {
    /// Reads back the recorded keys. False if the store is being closed.
    pub(super) async fn load_hot_keys(&self) -> bool {
        let since = self.context.runtime.monotonic();
        let ended = self.try_to_load_hot_keys().await;
        self.warm.is_loading.store(false, Relaxed);
        let keys = self.warm.keys_loaded.load(Relaxed);
        let took = self.context.runtime.monotonic().saturating_sub(since);
        let took_ms = took.as_millis() as u64;
        match ended {
            Ok(Ended::Stopped) => return false,
            Ok(Ended::All(of)) => {
                self.warm.keys_noted.store(of, Relaxed);
                tracing::info!(keys, of, took_ms, "hot keys loaded");
            }
            Ok(Ended::Full) => {
                tracing::info!(keys, took_ms, "hot keys loaded until the cache was full");
            }
            Err(error) if matches!(error.kind(), ErrorKind::Corrupt | ErrorKind::Newer) => {
                tracing::warn!(%error, keys, "ignoring the rest of the hot-key list");
            }
            Err(error) => {
                tracing::warn!(%error, keys, "cannot load hot keys");
            }
        }
        true
    }

    async fn try_to_load_hot_keys(&self) -> Result<Ended> {
        let reader = self.context.storage.open(format::object()).await?;
        let mut file = KeysReader::open(reader).await?;
        let mut seen = 0_u64;
        let mut since = self.context.runtime.monotonic();
        let mut value = Vec::new();
        loop {
            let mut section = match file.next().await? {
                Next::Keys(section) => section,
                Next::End(keys) => return Ok(Ended::All(keys)),
            };
            while let Some(key) = section.next() {
                if self.context.is_stopping() {
                    return Ok(Ended::Stopped);
                }
                if !self.tree.memory().has_room_ahead() {
                    return Ok(Ended::Full);
                }
                if self.tree.read_ahead(key, &mut value).await? {
                    self.warm.keys_loaded.fetch_add(1, Relaxed);
                }
                seen += 1;
                if seen.is_multiple_of(KEYS_AT_ONCE) {
                    self.give_way_after(since).await;
                    since = self.context.runtime.monotonic();
                }
            }
        }
    }

    /// Pauses after a slice of work that began at `since`; for longer while writers are slowed because background work
    /// is behind.
    async fn give_way_after(&self, since: Duration) {
        let took = self.context.runtime.monotonic().saturating_sub(since);
        self.context.runtime.breathe().await;
        self.context
            .runtime
            .sleep(took.clamp(PAUSE_LEAST, PAUSE_MOST))
            .await;
        while !self.tree.pressure().is_off() && !self.context.is_stopping() {
            self.context.runtime.sleep(PAUSE_MOST).await;
        }
    }
}
