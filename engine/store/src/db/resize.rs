//! Changes the memory budget of an open store.
//!
//! The block cache is resized immediately. The arena, including the memtables, shrinks as chunks are flushed and evicted,
//! and grows at most to its initial size; the block cache gets the rest. The hash table is not resized.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use super::Db;
use super::core::Core;
use super::layer::Layer;
use crate::{Runtime, Storage, Work};

const RELEASE_INTERVAL: Duration = Duration::from_secs(1);

/// The block cache needs a minimum size because it also holds filters and indexes.
const MIN_CACHE_BYTES: usize = 256 << 10;

impl<S: Storage, R: Runtime, L: Layer<S, R>> Db<S, R, L> {
    /// Changes the memory budget ([`Options::memory_bytes`](crate::Options::memory_bytes)) of the open store.
    ///
    /// Returns the effective budget, which is larger than `bytes` if the store cannot shrink that far. The change is
    /// not persisted. Memory is released gradually, as memtables are flushed. Anything above the initial budget goes
    /// to the block cache and does not raise the batch size limit.
    pub fn set_memory_bytes(&self, bytes: usize) -> usize {
        let core = self.core();
        let options = &core.context.options;
        let initial = options.budget();
        let table_bytes = initial.table_bytes;
        // Split the remainder between the arena and the block cache in the same ratio as on open.
        let remainder = (bytes / 128 * 121).saturating_sub(table_bytes);
        let arena_bytes = initial.arena_bytes.min(remainder - remainder / 14 * 5);
        let arena_bytes = core.tree.memory().limit_arena(arena_bytes);
        let cache_bytes = remainder.saturating_sub(arena_bytes).max(MIN_CACHE_BYTES);
        core.tree.cache().set_capacity(cache_bytes as u64);
        let budget = options.budget_from(table_bytes, arena_bytes, cache_bytes);
        core.context.budget.set(&budget);
        core.tree.update_pressure();
        if !core.is_resized.swap(true, SeqCst) {
            core.spawn(Work::Upkeep, release_memory_forever);
        }
        bytes.max(table_bytes + arena_bytes + cache_bytes)
    }
}

/// Releases memory above the limit. The task keeps running afterwards, because a large write that was already in the WAL
/// when the limit was lowered can allocate memory again.
async fn release_memory_forever<S: Storage, R: Runtime, L: Layer<S, R>>(core: Arc<Core<S, R, L>>) {
    while !core.context.is_stopping() {
        if core.tree.is_full(&core.tree.view().active)
            && let Err(error) = core.flush_all().await
        {
            tracing::debug!(%error, "cannot flush a memtable that exceeds the memory budget");
        }
        // SAFETY: `release` is called only for chunks that no memtable owns and no slot points to. A reader that follows a
        // stale slot into one reads atomic words, and treats them as untrusted (see `memory`).
        let release = |start, bytes| unsafe { core.context.runtime.release(start, bytes) };
        while core.tree.memory().release_chunks(release) {
            core.context.runtime.breathe().await;
        }
        core.context.sleep(RELEASE_INTERVAL).await;
    }
}
