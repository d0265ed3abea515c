//! Limits how much of the arena is in use. It is allocated once; a store whose budget is cut releases chunks, and takes
//! them back when its budget grows.

use std::sync::atomic::Ordering;

use super::Memory;

/// An arena of fewer chunks could not take writes while others are flushed.
const CHUNKS_LEAST: usize = 16;

impl Memory {
    /// Limits the bytes of the arena that are in use. Returns the resulting limit. Chunks beyond it are released by
    /// [`Self::give_up_chunks`].
    pub fn limit_arena(&self, bytes: usize) -> usize {
        let all = self.arena.chunk_count() as usize;
        let most = (bytes / self.chunk_bytes()).clamp(CHUNKS_LEAST.min(all), all);
        let mut lists = self.lists.lock();
        self.chunks_most.store(most, Ordering::Relaxed);
        let kept = lists.given_up.len().min(all - most);
        let back = lists.given_up.split_off(kept);
        lists.free.extend(back);
        self.free.store(lists.free.len(), Ordering::Relaxed);
        most * self.chunk_bytes()
    }

    /// Releases free chunks beyond the limit, and evicts a chunk if that is not enough. `released` is called with the
    /// place of each, before it can be written to again. True if there is more to do that can be done now.
    pub fn give_up_chunks(&self, released: impl Fn(*const u8, usize)) -> bool {
        let beyond = self.arena.chunk_count() as usize - self.chunks_most();
        let (chunks, is_done) = {
            let mut lists = self.lists.lock();
            let wanted = beyond.saturating_sub(lists.given_up.len());
            // One is left for the copies of an eviction. The first ones were free for longest, or never taken.
            let count = wanted.min(lists.free.len().saturating_sub(1));
            let chunks: Vec<u32> = lists.free.drain(..count).collect();
            self.free.store(lists.free.len(), Ordering::Relaxed);
            (chunks, count == wanted)
        };
        for &chunk in &chunks {
            released(self.arena.start_of(chunk), self.chunk_bytes());
        }
        self.lists.lock().given_up.extend(chunks);
        !is_done && self.evict_oldest(&mut self.filler.lock(), true)
    }

    /// Takes back a released chunk: entries that are in the log already must find room.
    pub(super) fn take_back_chunk(&self) -> Option<u32> {
        self.lists.lock().given_up.pop()
    }

    /// Chunks that may be in use.
    pub(super) fn chunks_most(&self) -> usize {
        self.chunks_most.load(Ordering::Relaxed)
    }
}
