//! Changing the memory budget of a store that is open.
//!
//! The block cache follows at once. The arena, and memtables with it, shrinks as chunks are flushed and evicted, and
//! grows at most to its size when the store was opened: the cache gets the rest. The hash table stays as it is.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use super::Db;
use super::core::Core;
use super::layer::Layer;
use crate::{Runtime, Storage, Work};

/// The time between two checks of what can be released.
const LOOKS_APART: Duration = Duration::from_secs(1);

/// The least that the block cache gets: filters and indexes are in it, too.
const CACHE_BYTES_LEAST: usize = 256 << 10;

impl<S: Storage, R: Runtime, L: Layer<S, R>> Db<S, R, L> {
    /// Changes the memory budget ([`Options::memory_bytes`](crate::Options::memory_bytes)) of the open store.
    ///
    /// Returns the effective budget, which is larger than `bytes` if the store cannot shrink that far. The change is
    /// not persisted. Memory is released gradually, as memtables are flushed. Anything above the initial budget goes
    /// to the block cache and does not raise the batch size limit.
    pub fn set_memory_bytes(&self, bytes: usize) -> usize {
        let core = self.core();
        let opened = core.context.options.budget();
        let (table_bytes, arena_bytes) = (opened.table_bytes, opened.arena_bytes);
        // The rest is shared, as when a store is opened.
        let shared = (bytes / 128 * 121).saturating_sub(table_bytes);
        let arena_bytes = core
            .tree
            .memory()
            .limit_arena(arena_bytes.min(shared - shared / 14 * 5));
        let cache_bytes = shared.saturating_sub(arena_bytes).max(CACHE_BYTES_LEAST);
        core.tree.cache().set_capacity(cache_bytes as u64);
        core.context.budget.set(&core.context.options.budget_of(
            table_bytes,
            arena_bytes,
            cache_bytes,
        ));
        core.tree.update_pressure();
        if !core.is_resized.swap(true, SeqCst) {
            core.spawn(Work::Upkeep, give_up_memory_forever);
        }
        bytes.max(table_bytes + arena_bytes + cache_bytes)
    }
}

/// The task that releases memory beyond the limit. It keeps running after that: a large write that was in the log
/// when the limit came takes some back.
async fn give_up_memory_forever<S: Storage, R: Runtime, L: Layer<S, R>>(core: Arc<Core<S, R, L>>) {
    while !core.context.is_stopping() {
        if core.tree.is_full(&core.tree.view().active)
            && let Err(error) = core.flush_all().await
        {
            tracing::debug!(%error, "cannot flush a memtable that exceeds the memory budget");
        }
        // SAFETY: `release` is called for chunks that no memtable owns and no slot points at. A reader that still
        // reads there for an old slot reads atomic words, and trusts none of them (see `memory`).
        let release = |start, bytes| unsafe { core.context.runtime.release(start, bytes) };
        while core.tree.memory().give_up_chunks(release) {
            core.context.runtime.breathe().await;
        }
        core.context.sleep(LOOKS_APART).await;
    }
}
