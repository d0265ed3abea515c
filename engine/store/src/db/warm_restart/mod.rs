//! Warm restarts: reloads the hot keys into memory when a store is reopened.
//!
//! Periodically and on close, one task saves the keys that the hash table would keep at eviction (`save`), sorted and
//! without values, in one small file (`format`). After the store is opened, the same task loads them in that order, as cold
//! reads do, until all are loaded or only a quarter of the memory is free (`load`).
//!
//! The file is only a hint. It is never waited for or synced, and cannot affect results: its keys are looked up in the
//! SSTables like any client's. If it is missing or corrupt, the cache warms up through normal reads. Nothing is saved while
//! keys are loading, so an interrupted load leaves the older, more complete file.

mod collect;
mod format;
pub mod fuzz;
mod load;
mod save;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;

use super::context::Context;
use super::tree::Tree;
use crate::storage::Contents;
use crate::task::{stall_timer, with_timeout};
use crate::{Runtime, Storage, Work};

/// Roughly how long closing waits for the keys to be saved. After that, the older file is kept.
const SAVE_ON_CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

/// The progress of saving and loading hot keys, shared between the store and its warm-restart task.
#[derive(Default)]
pub(crate) struct WarmRestartState {
    /// The fingerprint of the keys in the file, if known.
    saved_fingerprint: Mutex<Option<u64>>,
    /// The time at which the task first observed the shutdown request.
    stopping_since: Mutex<Option<Duration>>,
    keys_saved: AtomicU64,
    keys_loaded: AtomicU64,
    is_loading: AtomicBool,
}

/// Statistics of warm restarts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WarmRestartStats {
    /// Number of keys in the most recently saved list of hot keys.
    pub keys_noted: u64,
    /// Number of keys loaded into memory since the store was opened.
    pub keys_loaded: u64,
    /// Whether hot keys are currently being loaded.
    pub is_loading: bool,
}

impl WarmRestartState {
    pub(super) fn stats(&self) -> WarmRestartStats {
        WarmRestartStats {
            keys_noted: self.keys_saved.load(Relaxed),
            keys_loaded: self.keys_loaded.load(Relaxed),
            is_loading: self.is_loading.load(Relaxed),
        }
    }
}

/// The background task that loads the saved hot keys, and then saves the current ones periodically.
struct WarmRestartTask<S: Storage, R> {
    state: Arc<WarmRestartState>,
    context: Arc<Context<S, R>>,
    tree: Arc<Tree<S, R>>,
}

/// Spawns the warm-restart task, if the options enable it.
pub(super) fn start<S: Storage, R: Runtime>(
    warm: &Arc<WarmRestartState>,
    context: &Arc<Context<S, R>>,
    tree: &Arc<Tree<S, R>>,
    contents: &Contents,
) {
    let Some(interval) = context.options.warm_restart_every else {
        return;
    };
    let exists = |object| contents.objects.iter().any(|(other, _)| *other == object);
    let has_list = exists(format::object());
    let has_draft = exists(format::temp_object());
    if has_list {
        warm.is_loading.store(true, Relaxed);
    } else {
        // A missing file is equivalent to an empty list, whose fingerprint is 0.
        *warm.saved_fingerprint.lock() = Some(0);
    }
    let task = WarmRestartTask {
        state: Arc::clone(warm),
        context: Arc::clone(context),
        tree: Arc::clone(tree),
    };
    context.spawn(Work::Warm, async move {
        let work = pin!(async {
            if has_draft {
                task.context.discard(vec![format::temp_object()]).await;
            }
            if !has_list || task.load_hot_keys().await {
                task.save_forever(interval).await;
            }
        });
        let timer = pin!(task.close_timer());
        if with_timeout(work, timer).await.is_none() {
            tracing::warn!("the disk is stalled; closing without saving the hot-key list");
        }
    });
}

impl<S: Storage, R: Runtime> WarmRestartTask<S, R> {
    /// Completes when closing should stop waiting for stalled I/O. That is after half the stall timeout, because closing
    /// may already have waited for the AOF.
    async fn close_timer(&self) {
        let timeout = self.context.options.archive.stall_timeout;
        if timeout.is_some() {
            self.context.await_stop().await;
        }
        let runtime = self.context.runtime.clone();
        stall_timer(runtime, timeout.map(|timeout| timeout / 2)).await;
    }

    /// Saves the hot keys periodically, and when the store is closed.
    async fn save_forever(&self, interval: Duration) {
        loop {
            self.context.sleep(interval).await;
            let is_last = self.context.is_stopping();
            // A store that is dropped without closing must be released immediately.
            if is_last && !self.context.health.is_closed() {
                return;
            }
            if let Err(error) = self.save_hot_keys().await {
                tracing::warn!(%error, "cannot save the hot-key list");
            }
            if is_last {
                return;
            }
        }
    }

    /// Whether saving may continue: the store is running, or is closing and the timeout has not expired.
    fn may_continue_saving(&self) -> bool {
        if !self.context.is_stopping() {
            return true;
        }
        let now = self.context.runtime.monotonic();
        let since = *self.state.stopping_since.lock().get_or_insert(now);
        self.context.health.is_closed() && now < since + SAVE_ON_CLOSE_TIMEOUT
    }
}

#[cfg(test)]
mod tests;
