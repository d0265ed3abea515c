//! Limits how much of the arena is in use. The arena is allocated once; a store releases chunks when its budget shrinks,
//! and reacquires them when it grows.

use std::sync::atomic::Ordering;

use super::Memory;

/// With fewer chunks, the arena could not accept writes during a flush.
const MIN_CHUNKS: usize = 16;

impl Memory {
    /// Limits the arena's size in use to about `bytes`. Returns the effective limit. [`Self::release_chunks`] releases the
    /// excess.
    pub fn limit_arena(&self, bytes: usize) -> usize {
        let total = self.arena.chunk_count() as usize;
        let max_chunks = (bytes / self.chunk_bytes()).clamp(MIN_CHUNKS.min(total), total);
        let mut lists = self.lists.lock();
        self.max_chunks.store(max_chunks, Ordering::Relaxed);
        let still_released = lists.released.len().min(total - max_chunks);
        let reacquired = lists.released.split_off(still_released);
        lists.free.extend(reacquired);
        self.free_count.store(lists.free.len(), Ordering::Relaxed);
        max_chunks * self.chunk_bytes()
    }

    /// Releases free chunks in excess of the limit, and evicts a chunk if that is not enough. Calls `on_release` with each
    /// chunk's address and size before it can be reused. Returns whether calling again can make more progress.
    pub fn release_chunks(&self, on_release: impl Fn(*const u8, usize)) -> bool {
        let excess = self.arena.chunk_count() as usize - self.max_chunks();
        let (chunks, is_done) = {
            let mut lists = self.lists.lock();
            let needed = excess.saturating_sub(lists.released.len());
            // Leave one chunk for an eviction's copies. The first chunks have been free the longest, or were never used.
            let count = needed.min(lists.free.len().saturating_sub(1));
            let chunks: Vec<u32> = lists.free.drain(..count).collect();
            self.free_count.store(lists.free.len(), Ordering::Relaxed);
            (chunks, count == needed)
        };
        for &chunk in &chunks {
            on_release(self.arena.start_of(chunk), self.chunk_bytes());
        }
        self.lists.lock().released.extend(chunks);
        !is_done && self.evict_oldest(&mut self.filler.lock(), true)
    }

    /// Reacquires a released chunk despite the limit, because entries that are already in the WAL must be applied.
    pub(super) fn reacquire_chunk(&self) -> Option<u32> {
        self.lists.lock().released.pop()
    }

    pub(super) fn max_chunks(&self) -> usize {
        self.max_chunks.load(Ordering::Relaxed)
    }
}
