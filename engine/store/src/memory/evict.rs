//! Second-chance eviction: frees the oldest clean chunk, and copies its recently read records to another chunk.
//!
//! Each eviction frees one chunk and copies at most half of one, so two evictions always gain a chunk. Only the holder of
//! the [`CacheFiller`] lock evicts. Bucket locks are taken after that lock, one at a time.

use std::sync::atomic::Ordering;

use super::bucket::SLOTS;
use super::layout::Header;
use super::{Addr, Memory};
use crate::prefetch::prefetch;
use crate::record::hash_key;

/// The destination chunk for cache fills and second-chance copies, and scratch buffers. Its mutex is the eviction mutex.
#[derive(Default)]
pub(super) struct CacheFiller {
    pub(super) chunk: Option<u32>,
    pub(super) key: Vec<u8>,
    candidates: Vec<(u64, Addr, Header)>,
}

/// The number of records read from a chunk before their buckets are accessed, so that the CPU cache misses overlap.
const EVICTION_GROUP_LEN: usize = 32;

/// The number of buckets that a sweep scans before it lets evictions run: a few tenths of a millisecond.
const SWEEP_BATCH_BUCKETS: usize = 256;

impl Memory {
    /// Allocates a chunk for a memtable, evicting if necessary. If possible, one chunk is left free for second-chance
    /// copies.
    pub(super) fn allocate_chunk(&self) -> Option<u32> {
        // Reuse garbage chunks before untouched memory. A queue workload leaves only tombstones, so even a short queue
        // would otherwise touch the whole arena, fill the budget with cached tombstones and evict other keys.
        let next_to_evict = self.lists.lock().clean.front().copied();
        if next_to_evict.is_some_and(|chunk| self.arena.is_garbage(chunk))
            && let Some(mut filler) = self.filler.try_lock()
        {
            self.evict_oldest(&mut filler, true);
        }
        if let Some(chunk) = self.pop_free(1) {
            return Some(chunk);
        }
        let mut filler = self.filler.lock();
        loop {
            if let Some(chunk) = self.pop_free(1) {
                return Some(chunk);
            }
            if !self.evict_oldest(&mut filler, true) {
                return self.pop_free(0).or_else(|| self.reacquire_chunk());
            }
        }
    }

    #[cold]
    pub(super) fn reclaim_slots(&self) {
        self.evict_for_slots(&mut self.filler.lock());
    }

    /// Evicts until the hash table has spare slots. Returns `false` if it has none and no clean chunk remains.
    pub(super) fn evict_for_slots(&self, filler: &mut CacheFiller) -> bool {
        // Only the first evictions spare recently read records, so that the loop terminates.
        let mut second_chances = 4;
        // Free slightly more than needed, to avoid evicting again immediately.
        while self.table.used_slots() >= self.max_used_slots - self.max_used_slots / 64 {
            if !self.evict_oldest(filler, second_chances > 0) && !self.evict_oldest(filler, false) {
                return self.table.used_slots() < self.max_used_slots;
            }
            second_chances -= i32::from(second_chances > 0);
        }
        true
    }

    /// Evicts one chunk. Returns `false` if there is no clean chunk, or if the only one is being filled and others are
    /// free.
    pub(super) fn evict_oldest(&self, filler: &mut CacheFiller, keep_referenced: bool) -> bool {
        let oldest = self.lists.lock().clean.pop_front();
        // The chunk being filled is the last resort.
        let (chunk, keep_referenced) = match oldest {
            Some(chunk) => (chunk, keep_referenced),
            None if keep_referenced && self.free_count.load(Ordering::Relaxed) > 0 => return false,
            None => match filler.chunk.take() {
                Some(chunk) => (chunk, false),
                None => return false,
            },
        };
        self.evict(chunk, filler, keep_referenced);
        self.push_free(chunk);
        true
    }

    fn evict(&self, chunk: u32, filler: &mut CacheFiller, keep_referenced: bool) {
        if !self.arena.is_live(chunk) {
            return;
        }
        let mut copy_budget = match keep_referenced {
            true => self.arena.chunk_words() / 2,
            false => 0,
        };
        // A superseded record lost its slot before its memtable released the chunk: its bucket needs no lock.
        let records = self.arena.walk(chunk);
        let mut records = records.filter(|(_, header)| !header.is_superseded());
        loop {
            filler.candidates.clear();
            for (addr, header) in records.by_ref().take(EVICTION_GROUP_LEN) {
                self.arena.copy_key(addr, header, &mut filler.key);
                let hash = hash_key(&filler.key);
                self.prefetch_bucket(hash);
                filler.candidates.push((hash, addr, header));
            }
            if filler.candidates.is_empty() {
                return;
            }
            for i in 0..filler.candidates.len() {
                let (hash, addr, header) = filler.candidates[i];
                self.evict_record(hash, addr, header, filler, &mut copy_budget);
            }
        }
    }

    fn evict_record(
        &self,
        hash: u64,
        addr: Addr,
        header: Header,
        filler: &mut CacheFiller,
        copy_budget: &mut usize,
    ) {
        let mut home = self.table.lock(hash);
        let Some(found) = home.find(|other| other == addr) else {
            // A newer version has replaced the record. Locking the bucket was still necessary: see `Arena::unlink`.
            return;
        };
        let words = header.words();
        if home.is_referenced(found)
            && words <= *copy_budget
            && let Some(chunk) = self.chunk_for_fill(filler, words)
        {
            *copy_budget -= words;
            let copy = self.arena.append_copy(chunk, addr, words);
            home.redirect(found, copy);
            home.clear_referenced(found);
            self.arena.unlink(addr);
            self.counters.second_chances.fetch_add(1, Ordering::Relaxed);
        } else {
            self.unlink(&mut home, found, addr);
            self.counters.evicted.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the filler's chunk, first replacing it with a free one if it has less than `words` free. Never evicts.
    pub(super) fn chunk_for_fill(&self, filler: &mut CacheFiller, words: usize) -> Option<u32> {
        if let Some(chunk) = filler.chunk
            && self.arena.free_words(chunk) >= words
        {
            return Some(chunk);
        }
        let chunk = self.pop_free(0)?;
        self.arena.reset(chunk, None);
        if let Some(full) = filler.chunk.replace(chunk) {
            self.lists.lock().clean.push_back(full);
        }
        Some(chunk)
    }

    /// Evicts every clean record.
    pub fn evict_all_clean(&self) {
        let mut filler = self.filler.lock();
        let clean = self.lists.lock().clean.len();
        for _ in 0..clean {
            self.evict_oldest(&mut filler, false);
        }
        if let Some(chunk) = filler.chunk.take() {
            self.evict(chunk, &mut filler, false);
            self.push_free(chunk);
        }
    }

    /// Removes every entry, clean or dirty, for which `covered(key, sequence number)` is true: those hidden by a range
    /// delete or a similar change at `seq`. From now on, reads of a state before `seq` cannot fill the cache.
    ///
    /// A sweep is slow. Each iteration scans one part of the hash table, so that the caller can yield in between.
    #[must_use = "the sweep removes entries only as it is iterated"]
    pub fn sweep<'a>(
        &'a self,
        seq: u64,
        covered: impl Fn(&[u8], u64) -> bool + 'a,
    ) -> impl Iterator<Item = ()> + 'a {
        let filler = self.filler.lock();
        // A fill holds this mutex from its check of `newest_removed_seq` until its insertion.
        self.newest_removed_seq.fetch_max(seq, Ordering::Relaxed);
        drop(filler);
        self.counters.sweeps.fetch_add(1, Ordering::Relaxed);
        let buckets = self.table.bucket_count();
        (0..buckets).step_by(SWEEP_BATCH_BUCKETS).map(move |start| {
            let end = (start + SWEEP_BATCH_BUCKETS).min(buckets);
            // This lock prevents the reuse of clean chunks, so any record found in a slot stays readable.
            let mut filler = self.filler.lock();
            for bucket in start..end {
                self.prefetch_records(end.min(bucket + 8));
                self.sweep_bucket(bucket, &mut filler.key, &covered);
            }
        })
    }

    fn prefetch_records(&self, bucket: usize) {
        if bucket < self.table.bucket_count() {
            for slot in 0..SLOTS {
                if let Some(addr) = self.table.bucket(bucket).slot(slot).addr() {
                    prefetch(self.arena.pointer(addr));
                }
            }
        }
    }

    fn sweep_bucket(&self, bucket: usize, key: &mut Vec<u8>, covered: impl Fn(&[u8], u64) -> bool) {
        for slot in 0..SLOTS {
            let Some(addr) = self.table.bucket(bucket).slot(slot).addr() else {
                continue;
            };
            std::sync::atomic::fence(Ordering::Acquire);
            let header = self.arena.header(addr);
            self.arena.copy_key(addr, header, key);
            if covered(key, header.seq()) {
                self.remove_if(hash_key(key), addr);
            }
        }
    }
}
