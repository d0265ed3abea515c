//! Chunk sets, which hold the arena chunks of one memtable, and the lists of unowned chunks.
//!
//! A set has two halves: [`ChunkSet`] is the exclusive writer, and [`SharedChunks`] is for readers. The chunks stay dirty
//! until both are dropped.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;

use super::spill::SpillArea;
use super::{Addr, Memory};
use crate::prefetch::prefetch;
#[cfg(test)]
use crate::record::MAX_SEQ;
use crate::record::Record;

/// The chunks that neither a memtable nor the cache filler is using.
pub(super) struct ChunkLists {
    pub(super) free: Vec<u32>,
    /// Clean chunks in eviction order: [garbage](super::Arena::is_garbage) first, then oldest first.
    pub(super) clean: VecDeque<u32>,
    /// Chunks taken out of use to meet the arena's limit; see `limit`.
    pub(super) released: Vec<u32>,
    /// The first chunk that has never been allocated. Neither has any later one.
    pub(super) first_untouched: u32,
}

impl ChunkLists {
    pub(super) fn all_free(chunks: u32) -> Self {
        Self {
            // Popped from the back, so that low addresses are used first.
            free: (0..chunks).rev().collect(),
            clean: VecDeque::with_capacity(chunks as usize),
            released: Vec::new(),
            first_untouched: 0,
        }
    }
}

impl Memory {
    /// Creates an empty chunk set for a memtable.
    pub fn chunk_set(self: &Arc<Self>) -> ChunkSet {
        let owner = self.next_owner.fetch_add(1, Ordering::Relaxed);
        ChunkSet {
            chunks: Arc::new(SharedChunks {
                memory: Arc::clone(self),
                owner,
                allocated: Mutex::new(Vec::new()),
                spill: SpillArea::default(),
            }),
            current: None,
            spilled_count: 0,
        }
    }

    /// Takes a free chunk, if more than `reserve` are free.
    pub(super) fn pop_free(&self, reserve: usize) -> Option<u32> {
        let mut lists = self.lists.lock();
        if lists.free.len() <= reserve {
            return None;
        }
        let chunk = lists.free.pop()?;
        lists.first_untouched = lists.first_untouched.max(chunk + 1);
        self.free_count.store(lists.free.len(), Ordering::Relaxed);
        Some(chunk)
    }

    pub(super) fn push_free(&self, chunk: u32) {
        let mut lists = self.lists.lock();
        lists.free.push(chunk);
        self.free_count.store(lists.free.len(), Ordering::Relaxed);
    }
}

/// The outcome of [`ChunkSet::overwrite`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OverwriteResult {
    /// The record was written.
    Done,
    /// The record was not written.
    Declined,
    /// The record was not written, and the value's length has changed, so it is likely to change again.
    Resized,
}

/// Writes records for one memtable.
pub struct ChunkSet {
    chunks: Arc<SharedChunks>,
    current: Option<u32>,
    /// The number of records that have spilled.
    spilled_count: usize,
}

impl ChunkSet {
    /// Writes a record without publishing it in the hash table. Returns `None` if the record [can never fit](Memory::fits),
    /// or if a flush is needed first: no chunk is available even by eviction, or the hash table has no spare slot.
    pub fn write(&mut self, record: &Record<'_>) -> Option<Addr> {
        self.write_with_slack(record, 0)
    }

    /// Like [`Self::write`], but reserves space for the value to grow by about `slack_bytes`.
    #[inline]
    pub fn write_with_slack(&mut self, record: &Record<'_>, slack_bytes: u16) -> Option<Addr> {
        let memory = &*self.chunks.memory;
        let words = memory.arena.words_of(record)? + usize::from(slack_bytes / 8);
        let words = words.min(memory.arena.chunk_words());
        if memory.arena.dirty_count() >= memory.max_used_slots {
            return None;
        }
        let chunk = match self.current {
            Some(chunk) if memory.arena.free_words(chunk) >= words => chunk,
            _ => {
                let chunk = memory.allocate_chunk()?;
                memory.arena.reset(chunk, Some(self.chunks.owner));
                self.chunks.allocated.lock().push(chunk);
                self.current = Some(chunk);
                chunk
            }
        };
        Some(memory.arena.append(chunk, record, words))
    }

    /// Overwrites the key's newest version in place, if that version is in this set, is newer than `floor`, and is large
    /// enough. Readers of an earlier snapshot get [`Probe::Newer`](super::Probe::Newer), and find no older version in this
    /// set.
    ///
    /// # Safety
    /// No value newer than `floor` may currently be borrowed from [`SharedChunks::record`], and every later borrower must
    /// have synchronised with this write.
    #[inline]
    pub unsafe fn overwrite(
        &mut self,
        hash: u64,
        record: &Record<'_>,
        floor: u64,
    ) -> OverwriteResult {
        let (table, arena) = (&self.chunks.memory.table, &self.chunks.memory.arena);
        let home = table.lock(hash);
        let found = home.find(|addr| arena.has_key(addr, arena.header(addr), record.key));
        let Some(addr) = found.and_then(|found| found.contents.addr()) else {
            return OverwriteResult::Declined;
        };
        let old = arena.header(addr);
        // A flush finds separated values through their records, so those records must be preserved.
        let is_mutable = arena.is_owned_by(addr, self.chunks.owner)
            && old.seq() > floor
            && old.kind().is_some_and(|kind| !kind.is_separated());
        match old.overwritten_by(record).filter(|_| is_mutable) {
            Some(header) => {
                arena.overwrite(addr, header, record);
                OverwriteResult::Done
            }
            None if old.value_len() != record.value.len() => OverwriteResult::Resized,
            None => OverwriteResult::Declined,
        }
    }

    /// Stores a record that [`Self::write`] had no space for on the heap, outside the budget. The record must not be
    /// published: until this set is released, probes that miss return [`Probe::Newer`](super::Probe::Newer).
    #[cold]
    pub fn spill(&mut self, hash: u64, record: &Record<'_>) -> Addr {
        let (memory, index) = (&*self.chunks.memory, self.spilled_count);
        if index == 0 {
            memory.spilling_set_count.fetch_add(1, Ordering::SeqCst);
        }
        self.chunks.spill.insert(index, record);
        self.spilled_count += 1;
        memory.remove_older(hash, record);
        Addr::of_spilled(index)
    }

    /// Returns the shared, read-only half of the set.
    pub fn chunks(&self) -> &Arc<SharedChunks> {
        &self.chunks
    }
}

/// Gives read access to one memtable's records, and prevents their eviction.
///
/// When the last reference is dropped, the records become clean: probes still find them, but they can be evicted. It must
/// therefore be dropped only after the records are in SSTables.
pub struct SharedChunks {
    memory: Arc<Memory>,
    owner: u64,
    allocated: Mutex<Vec<u32>>,
    spill: SpillArea,
}

impl SharedChunks {
    /// Borrows the record at `addr`. Panics unless the address came from a write to this set.
    ///
    /// The value of a record newer than `max_seq` may be omitted. While records of this set can be
    /// [overwritten](ChunkSet::overwrite), `max_seq` must be 0 or pinned.
    #[inline]
    pub fn record(&self, addr: Addr, max_seq: u64) -> Record<'_> {
        if let Some(index) = addr.spilled() {
            return self.spill.get(index);
        }
        // SAFETY: this set keeps its chunks until it is dropped, and the record borrows it. Callers of `overwrite`
        // guarantee that they do not modify borrowed values.
        unsafe { self.memory.arena.record(addr, self.owner, max_seq) }
    }

    /// Whether a newer version of the key at `addr` was written into this set, and published.
    #[inline]
    pub fn is_superseded(&self, addr: Addr) -> bool {
        addr.spilled().is_none() && self.memory.arena.header(addr).is_superseded()
    }

    /// Prefetches the header of the record at `addr`, and a key of typical length.
    #[inline]
    pub fn prefetch_key(&self, addr: Addr) {
        let first = self.memory.arena.pointer(addr);
        prefetch(first);
        prefetch(first.wrapping_add(40));
    }

    /// Prefetches the record at `addr`.
    #[inline]
    pub fn prefetch_record(&self, addr: Addr) {
        if addr.spilled().is_none() {
            self.memory.prefetch_record(addr);
        }
    }

    /// Iterates over the set's records in the arena, in write order.
    #[cfg(test)]
    pub(super) fn records(&self) -> impl Iterator<Item = (Addr, Record<'_>)> {
        let allocated = self.allocated.lock().clone();
        allocated
            .into_iter()
            .flat_map(|chunk| self.memory.arena.walk(chunk))
            .map(|(addr, _)| (addr, self.record(addr, MAX_SEQ)))
    }

    /// The total size of the set's chunks.
    pub fn bytes(&self) -> usize {
        self.allocated.lock().len() * self.memory.chunk_bytes()
    }

    /// The hash table and arena to which the set belongs.
    pub fn memory(&self) -> &Arc<Memory> {
        &self.memory
    }
}

impl Drop for SharedChunks {
    fn drop(&mut self) {
        let memory = &*self.memory;
        if !self.spill.is_empty() {
            memory.spilling_set_count.fetch_sub(1, Ordering::Release);
        }
        let mut lists = memory.lists.lock();
        for &chunk in self.allocated.get_mut().iter() {
            // Even a chunk without live records must go through eviction, because a sweep may be reading it.
            let has_records = memory.arena.clear_owner(chunk);
            if has_records {
                lists.clean.push_back(chunk);
            } else {
                lists.free.push(chunk);
            }
        }
        // This set's writes may have turned older chunks into garbage.
        let is_garbage = |chunk: &u32| memory.arena.is_garbage(*chunk);
        let (garbage, live): (Vec<u32>, _) = lists.clean.drain(..).partition(is_garbage);
        lists.clean.extend(garbage.into_iter().chain(live));
        memory.free_count.store(lists.free.len(), Ordering::Relaxed);
    }
}
