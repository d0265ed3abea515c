//! Warm restarts: when a store is opened again, the keys that were in use are read back into memory.
//!
//! From time to time, and when the store is closed, one task records which keys the hash table would spare at eviction
//! (`note`): keys without values, in order, in one small file (`format`). After the store has been opened the same task
//! reads them in that order, as cold reads do, until all are there or a quarter of memory is left (`load`).
//!
//! The file is a hint. It is never waited for, never synced, and changes no answer: its keys are looked up in the
//! tables as if a client had asked. If it is missing or damaged, the store warms up as its clients read. While keys are
//! being read back none are recorded, so that a load that is cut short leaves the older, better file.

mod format;
pub mod fuzz;
mod gather;
mod load;
mod note;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;

use super::context::Context;
use super::tree::Tree;
use crate::archive::draft_of;
use crate::storage::Contents;
use crate::task::{stall_timer, with_timeout};
use crate::{Runtime, Storage, Work};

/// About how long a close waits for the keys to be recorded; after that the older file stays.
const CLOSE_MOST: Duration = Duration::from_millis(500);

/// See the [module](self).
#[derive(Default)]
pub(crate) struct Warm {
    /// The fingerprint of the keys in the file, if it is known.
    noted: Mutex<Option<u64>>,
    /// When the task first saw that it is to end.
    ending_since: Mutex<Option<Duration>>,
    keys_noted: AtomicU64,
    keys_loaded: AtomicU64,
    is_loading: AtomicBool,
}

/// The state of warm restarts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WarmStats {
    /// Keys that were recorded last.
    pub keys_noted: u64,
    /// Keys that were read back into memory since the store was opened.
    pub keys_loaded: u64,
    /// Keys are being read back.
    pub is_loading: bool,
}

impl Warm {
    pub(super) fn stats(&self) -> WarmStats {
        WarmStats {
            keys_noted: self.keys_noted.load(Relaxed),
            keys_loaded: self.keys_loaded.load(Relaxed),
            is_loading: self.is_loading.load(Relaxed),
        }
    }
}

/// The task that reads back the keys that were in use, and records those that are.
struct Task<S: Storage, R> {
    warm: Arc<Warm>,
    context: Arc<Context<S, R>>,
    tree: Arc<Tree<S, R>>,
}

/// Starts the task, if the options ask for it.
pub(super) fn start<S: Storage, R: Runtime>(
    warm: &Arc<Warm>,
    context: &Arc<Context<S, R>>,
    tree: &Arc<Tree<S, R>>,
    contents: &Contents,
) {
    let Some(every) = context.options.warm_restart_every else {
        return;
    };
    let has = |object| contents.objects.iter().any(|(other, _)| *other == object);
    let (has_note, has_draft) = (has(format::object()), has(draft_of(format::NAME)));
    if has_note {
        warm.is_loading.store(true, Relaxed);
    } else {
        // No file stands for no keys, and is right as long as none are in use.
        *warm.noted.lock() = Some(0);
    }
    let task = Task {
        warm: Arc::clone(warm),
        context: Arc::clone(context),
        tree: Arc::clone(tree),
    };
    context.spawn(Work::Warm, async move {
        let work = pin!(async {
            if has_draft {
                task.context.discard(vec![draft_of(format::NAME)]).await;
            }
            if !has_note || task.load_hot_keys().await {
                task.note_forever(every).await;
            }
        });
        let timer = pin!(task.close_timer());
        if with_timeout(work, timer).await.is_none() {
            tracing::warn!("the disk is stalled; closing without saving the hot-key list");
        }
    });
}

impl<S: Storage, R: Runtime> Task<S, R> {
    /// Completes when a close has waited long enough for a stalled file. That is half of the stall timeout, because the
    /// close may have waited for the AOF already.
    async fn close_timer(&self) {
        let timeout = self.context.options.archive.stall_timeout;
        if timeout.is_some() {
            self.context.await_stop().await;
        }
        let runtime = self.context.runtime.clone();
        stall_timer(runtime, timeout.map(|timeout| timeout / 2)).await;
    }

    /// Records the keys in use from time to time, and when the store is closed.
    async fn note_forever(&self, every: Duration) {
        loop {
            self.context.sleep(every).await;
            let is_last = self.context.is_stopping();
            // A store that is dropped must be released at once.
            if is_last && !self.context.health.is_closed() {
                return;
            }
            if let Err(error) = self.note_hot_keys().await {
                tracing::warn!(%error, "cannot save the hot-key list");
            }
            if is_last {
                return;
            }
        }
    }

    /// Whether there is time to go on recording keys.
    fn may_go_on_noting(&self) -> bool {
        if !self.context.is_stopping() {
            return true;
        }
        let now = self.context.runtime.monotonic();
        let since = *self.warm.ending_since.lock().get_or_insert(now);
        self.context.health.is_closed() && now < since + CLOSE_MOST
    }
}

#[cfg(test)]
mod tests;
