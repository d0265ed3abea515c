//! The chunks that one memtable writes into, and the lists of those that none does.
//!
//! A set is held in two halves: [`ChunkSet`] writes and is not shared; [`Chunks`] reads what was written
//! and is. The chunks stay dirty until both are gone.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;

use super::spill::Spill;
use super::{Addr, Memory};
use crate::prefetch::prefetch;
use crate::record::Record;
#[cfg(test)]
use crate::record::SEQ_MAX;

/// Chunks that no memtable and no filler holds.
pub(super) struct Lists {
    pub(super) free: Vec<u32>,
    /// In the order of eviction: [garbage](super::Arena::is_garbage), then the oldest.
    pub(super) clean: VecDeque<u32>,
    /// Out of use: see `limit`.
    pub(super) given_up: Vec<u32>,
    /// Chunks from this one on were never taken.
    pub(super) untouched: u32,
}

impl Lists {
    pub(super) fn all_free(chunks: u32) -> Self {
        Self {
            // Taken from the back: low addresses first.
            free: (0..chunks).rev().collect(),
            clean: VecDeque::with_capacity(chunks as usize),
            given_up: Vec::new(),
            untouched: 0,
        }
    }
}

impl Memory {
    /// An empty set of chunks, for a memtable.
    pub fn chunk_set(self: &Arc<Self>) -> ChunkSet {
        let owner = self.next_owner.fetch_add(1, Ordering::Relaxed);
        ChunkSet {
            chunks: Arc::new(Chunks {
                memory: Arc::clone(self),
                owner,
                taken: Mutex::new(Vec::new()),
                spill: Spill::default(),
            }),
            current: None,
            spilled: 0,
        }
    }

    /// A free chunk, if there are more than `reserve`.
    pub(super) fn pop_free(&self, reserve: usize) -> Option<u32> {
        let mut lists = self.lists.lock();
        if lists.free.len() <= reserve {
            return None;
        }
        let chunk = lists.free.pop();
        lists.untouched = lists.untouched.max(chunk.map_or(0, |chunk| chunk + 1));
        self.free.store(lists.free.len(), Ordering::Relaxed);
        chunk
    }

    pub(super) fn push_free(&self, chunk: u32) {
        let mut lists = self.lists.lock();
        lists.free.push(chunk);
        self.free.store(lists.free.len(), Ordering::Relaxed);
    }
}

/// The outcome of [`ChunkSet::overwrite`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overwrite {
    /// The record was written.
    Done,
    /// It was not.
    Declined,
    /// It was not, and the value's length has changed, so it is likely to change again.
    Resized,
}

/// Writes records for one memtable.
pub struct ChunkSet {
    chunks: Arc<Chunks>,
    current: Option<u32>,
    /// The number of records that have spilled.
    spilled: usize,
}

impl ChunkSet {
    /// Writes a record, without yet pointing the table at it. `None` if no chunk can be had, not even by eviction, or
    /// the table has no slot to spare: flush something first. (Or if the record [can never fit](Memory::fits).)
    pub fn write(&mut self, record: &Record<'_>) -> Option<Addr> {
        self.write_with_slack(record, 0)
    }

    /// As [`Self::write`], with room for a value that is about `slack_bytes` longer.
    #[inline]
    pub fn write_with_slack(&mut self, record: &Record<'_>, slack_bytes: u16) -> Option<Addr> {
        let memory = &*self.chunks.memory;
        let words = memory.arena.words_of(record)? + usize::from(slack_bytes / 8);
        let words = words.min(memory.arena.chunk_words());
        if memory.arena.dirty() >= memory.slots_limit {
            return None;
        }
        let chunk = match self.current {
            Some(chunk) if memory.arena.room(chunk) >= words => chunk,
            _ => {
                let chunk = memory.take_chunk()?;
                memory.arena.start(chunk, Some(self.chunks.owner));
                self.chunks.taken.lock().push(chunk);
                self.current = Some(chunk);
                chunk
            }
        };
        Some(memory.arena.append(chunk, record, words))
    }

    /// Writes a record in the place of its key's newest version, if that is in this set, is newer than `floor`, and
    /// has room for it. Readers that must not see the record yet find [`Probe::Newer`](super::Probe::Newer), and no
    /// older version in this set.
    ///
    /// # Safety
    /// No value newer than `floor` may be borrowed from [`Chunks::record`] at present, and every later borrower must
    /// have synchronised with this write.
    #[inline]
    pub unsafe fn overwrite(&mut self, hash: u64, record: &Record<'_>, floor: u64) -> Overwrite {
        let (table, arena) = (&self.chunks.memory.table, &self.chunks.memory.arena);
        let home = table.lock(hash);
        let found = home.find(|addr| arena.has_key(addr, arena.header(addr), record.key));
        let Some(addr) = found.and_then(|found| found.held.addr()) else {
            return Overwrite::Declined;
        };
        let old = arena.header(addr);
        // The flush finds separated values by their records.
        let is_mutable = arena.is_owned_by(addr, self.chunks.owner)
            && old.seq() > floor
            && old.kind().is_some_and(|kind| !kind.is_separated());
        match old.overwritten_by(record).filter(|_| is_mutable) {
            Some(header) => {
                arena.overwrite(addr, header, record);
                Overwrite::Done
            }
            None if old.value_len() != record.value.len() => Overwrite::Resized,
            None => Overwrite::Declined,
        }
    }

    /// Keeps a record that [`Self::write`] had no room for on the heap, beyond the budget. It is not to be published:
    /// until this set is released, probes that miss answer [`Probe::Newer`](super::Probe::Newer).
    #[cold]
    pub fn spill(&mut self, hash: u64, record: &Record<'_>) -> Addr {
        let (memory, index) = (&*self.chunks.memory, self.spilled);
        if index == 0 {
            memory.spilling.fetch_add(1, Ordering::SeqCst);
        }
        self.chunks.spill.insert(index, record);
        self.spilled += 1;
        memory.forget_older(hash, record);
        Addr::of_spilled(index)
    }

    /// The half that reads, to share.
    pub fn chunks(&self) -> &Arc<Chunks> {
        &self.chunks
    }
}

/// Reads what one memtable has written; keeps it in place.
///
/// When the last holder drops it, the records become clean: still found by probes, but evictable. So drop it only once
/// the records are in tables.
pub struct Chunks {
    memory: Arc<Memory>,
    owner: u64,
    taken: Mutex<Vec<u32>>,
    spill: Spill,
}

impl Chunks {
    /// The record at `addr`, which a write into this set returned. Panics if it was another set's.
    ///
    /// A record newer than `seq_max` may come without its value. While records of this set can be
    /// [overwritten](ChunkSet::overwrite), `seq_max` has to be 0 or pinned.
    #[inline]
    pub fn record(&self, addr: Addr, seq_max: u64) -> Record<'_> {
        if let Some(index) = addr.spilled() {
            return self.spill.get(index);
        }
        // SAFETY: this set keeps its chunks until it is dropped, and the record borrows it. Callers of `overwrite`
        // guarantee that they leave borrowed values alone.
        unsafe { self.memory.arena.record(addr, self.owner, seq_max) }
    }

    /// Whether a newer version of the key at `addr` was written into this set, and published.
    #[inline]
    pub fn is_superseded(&self, addr: Addr) -> bool {
        addr.spilled().is_none() && self.memory.arena.header(addr).is_superseded()
    }

    /// Prefetches the header of the record at `addr`, and a key of common length.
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

    /// Every record written to the arena so far, in the order of writing.
    #[cfg(test)]
    pub(super) fn records(&self) -> impl Iterator<Item = (Addr, Record<'_>)> {
        let taken = self.taken.lock().clone();
        taken
            .into_iter()
            .flat_map(|chunk| self.memory.arena.walk(chunk))
            .map(|(addr, _)| (addr, self.record(addr, SEQ_MAX)))
    }

    /// The arena's bytes held, whole chunks.
    pub fn bytes(&self) -> usize {
        self.taken.lock().len() * self.memory.arena.chunk_words() * 8
    }

    /// The memory the set is of.
    pub fn memory(&self) -> &Arc<Memory> {
        &self.memory
    }
}

impl Drop for Chunks {
    fn drop(&mut self) {
        let memory = &*self.memory;
        if !self.spill.is_empty() {
            memory.spilling.fetch_sub(1, Ordering::Release);
        }
        let mut lists = memory.lists.lock();
        for &chunk in self.taken.get_mut().iter() {
            // Even a chunk without live records has to pass through eviction, as a sweep may be reading it.
            let has_records = memory.arena.disown(chunk);
            if has_records {
                lists.clean.push_back(chunk);
            } else {
                lists.free.push(chunk);
            }
        }
        // Older chunks may have become garbage through this set's writes.
        let is_garbage = |chunk: &u32| memory.arena.is_garbage(*chunk);
        let (garbage, useful): (Vec<u32>, _) = lists.clean.drain(..).partition(is_garbage);
        lists.clean.extend(garbage.into_iter().chain(useful));
        memory.free.store(lists.free.len(), Ordering::Relaxed);
    }
}
