//! Cache fills: inserts records that reads have found in the LSM tree into the hash table.
//!
//! A fill may be stale: newer versions may have been published, and even evicted, since the read began. An old version must
//! never be resurrected.

use std::sync::atomic::Ordering;

use super::Memory;
use super::evict::CacheFiller;
use crate::record::{Kind, Record};

impl Memory {
    /// Caches a key's newest version as of `read_seq`, read from the LSM tree. Never waits. Returns `false` if the key
    /// already has an entry, a newer version may have been evicted since, the key is not read often enough to justify an
    /// eviction, or another thread is filling.
    ///
    /// Only [`Kind::Put`] and [`Kind::PutSeparated`] are accepted.
    pub fn fill(&self, hash: u64, record: &Record<'_>, read_seq: u64) -> bool {
        let filled = self.try_fill(hash, record, read_seq).is_some();
        let counter = if filled {
            &self.counters.filled
        } else {
            &self.counters.rejected_fills
        };
        counter.fetch_add(1, Ordering::Relaxed);
        filled
    }

    /// Prefetches the doorkeeper entry that [`Self::fill`] checks for a key.
    #[inline]
    pub(crate) fn prefetch_admission(&self, hash: u64) {
        self.doorkeeper.prefetch(hash);
    }

    /// Lets the next fill of a key evict another, as if the key had been read recently.
    pub(crate) fn expect_reuse(&self, hash: u64) {
        self.doorkeeper.admits(hash);
    }

    fn try_fill(&self, hash: u64, record: &Record<'_>, read_seq: u64) -> Option<()> {
        let words = self.arena.words_of(record)?;
        if record.kind == Kind::Delete || record.seq > read_seq || self.is_stale(read_seq) {
            return None;
        }
        let mut filler = self.filler.try_lock()?;
        if !self.has_free_space() && !self.doorkeeper.admits(hash) {
            return None;
        }
        self.evict_for_fill(&mut filler, words)?;
        let chunk = self.chunk_for_fill(&mut filler, words)?;
        // Copy the record before locking the bucket, to avoid blocking its readers.
        let addr = self.arena.append(chunk, record, words);
        let mut home = self.table.lock(hash);
        let header = self.arena.header(addr);
        let found = home.find(|other| self.arena.same_key(addr, header, other));
        // Checked under the lock: any removal from this bucket has already raised `newest_removed_seq`.
        if found.is_some() || self.is_stale(read_seq) || !home.insert(addr) {
            self.arena.undo_append(addr, words);
            return None;
        }
        Some(())
    }

    /// Whether a version newer than `read_seq` may have been removed from the hash table, or may have spilled.
    fn is_stale(&self, read_seq: u64) -> bool {
        self.newest_removed_seq.load(Ordering::Relaxed) > read_seq || self.is_spilling()
    }

    /// Whether one more record can be cached with little or no eviction.
    fn has_free_space(&self) -> bool {
        self.free_count.load(Ordering::Relaxed) > 1 && self.table.used_slots() < self.max_used_slots
    }

    /// Evicts until there is a spare slot and space for the record. Returns `None` if no slot can be freed.
    fn evict_for_fill(&self, filler: &mut CacheFiller, words: usize) -> Option<()> {
        if self.table.used_slots() >= self.max_used_slots && !self.evict_for_slots(filler) {
            return None;
        }
        loop {
            let has_space = |chunk| self.arena.free_words(chunk) >= words;
            let fits = filler.chunk.is_some_and(has_space);
            // Stop at two free chunks: one for this fill, and one for the next eviction's second-chance copies.
            if fits
                || self.free_count.load(Ordering::Relaxed) > 1
                || !self.evict_oldest(filler, true)
            {
                return Some(());
            }
        }
    }
}
