//! A hash table over an arena of records, both of a fixed size and allocated once.
//!
//! The hash table is both a cache of the LSM tree and the index of unflushed records: for every key with a version in a
//! memtable, it points at the newest one. Memtable records are *dirty* and cannot be evicted. Once their memtable is
//! released they are *clean* and are evicted oldest chunk first, with a second chance for recently read records.
//!
//! Invariants: a lookup never returns an older version of a key than the newest one published, and a dirty record is never
//! lost. Nothing is allocated after [`Memory::new`] except the caller's own buffers, a few words per chunk, and records
//! that [spill](ChunkSet::spill).
//!
//! # Why readers need no lock
//!
//! Every word of the table and arena is atomic. Each key has a *home* bucket with a seqlock: a writer makes the bucket's
//! version odd before it changes the key's slot, and even afterwards. A probe reads the version (acquire), then the slots
//! and the record (relaxed), issues an acquire fence, and rereads the version. If the version has changed, the probe
//! discards what it read.
//!
//! - *Records are read complete.* A record's words are stored before the slot that points at it (release), and a probe
//!   issues an acquire fence between reading the slot and the record.
//! - *Slot changes are detected.* A writer takes the lock, issues a release fence, changes slots, and unlocks with a
//!   release store. A probe that read a changed slot issues its acquire fence before rereading the version. The fences
//!   synchronise, so the probe sees the lock or a later version.
//! - *Overwrites are detected.* A record is [overwritten](ChunkSet::overwrite) under the same lock. Its key and total
//!   length do not change, so a probe for another key reads nothing that changes.
//! - *Chunk reuse is detected.* Before a chunk is reused, eviction locks the home bucket of each of its records, and
//!   removes or redirects the slot. Only then is the chunk handed (through a mutex) to its next writer, which issues a
//!   release fence before each store into it. A probe that read even one new word therefore sees, after its acquire fence,
//!   the incremented version of the key whose slot it followed. Until then the data is untrusted: lengths are checked
//!   against the chunk's end before use, and bytes against the key.
//! - *Other keys' slots are harmless.* A slot with the same tag may belong to a key with another home bucket, whose version
//!   is not checked, and its record may be overwritten, even with the key being looked up. A match therefore counts only if
//!   the slot is unchanged afterwards. The slot then points at a record of that key and belongs to it, so the checked
//!   version guards it.
//!
//! While a home bucket is locked, its keys' records cannot move, because eviction needs that lock before their chunk can be
//! reused. The eviction mutex serialises evictions, fills and sweeps; it is always taken before any bucket lock.

mod access;
mod arena;
mod bucket;
mod budget;
mod chunk_set;
mod doorkeeper;
mod evict;
mod fill;
mod hot;
mod layout;
mod limit;
mod prefetch;
mod probe;
mod region;
mod spill;
mod table;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;

use crate::record::{Kind, Record};
use crate::{Error, ErrorKind, Result};

pub use access::AccessOrder;
pub(crate) use access::AccessTable;
pub use budget::Budget;
pub use chunk_set::{ChunkSet, OverwriteResult, SharedChunks};
pub use hot::HotKey;
pub use layout::Addr;
pub use probe::{Probe, ValueSink};

use arena::Arena;
use chunk_set::ChunkLists;
use doorkeeper::Doorkeeper;
use evict::CacheFiller;
use table::{HomeBucket, Table};

/// The hash table and its arena. Shared by all readers and writers of a store.
///
/// All hashes are the key's [`hash_key`](crate::record::hash_key), which eviction recomputes.
pub struct Memory {
    table: Table,
    arena: Arena,
    doorkeeper: Doorkeeper,
    lists: Mutex<ChunkLists>,
    /// The length of the free list, readable without the lock.
    free_count: AtomicUsize,
    filler: Mutex<CacheFiller>,
    /// The newest sequence number ever removed from the table. A reader at or after it that finds a version in the LSM tree
    /// has found the newest one.
    newest_removed_seq: AtomicU64,
    /// The number of used slots above which clean records are evicted.
    max_used_slots: usize,
    /// The maximum number of chunks in use.
    max_chunks: AtomicUsize,
    next_owner: AtomicU64,
    /// The number of chunk sets that have spilled records.
    spilling_set_count: AtomicUsize,
    counters: Counters,
}

#[derive(Default)]
struct Counters {
    evicted: AtomicU64,
    second_chances: AtomicU64,
    filled: AtomicU64,
    rejected_fills: AtomicU64,
    sweeps: AtomicU64,
}

/// The version of a key that the hash table held before a newer one was published.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PreviousVersion {
    /// The table had no entry for the key. The LSM tree may have older versions.
    Unknown,
    /// The previously newest version.
    Known {
        /// The version's sequence number.
        seq: u64,
        /// Whether the version is a put or a tombstone.
        kind: Kind,
        /// The expiry time in milliseconds since the Unix epoch; 0 for never.
        deadline_ms: u64,
    },
}

/// Hash table and arena statistics, used for metrics and to decide when to freeze a memtable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryStats {
    /// Size of one chunk.
    pub chunk_bytes: usize,
    /// The number of chunks available to the arena, including free ones.
    pub chunks: usize,
    /// The number of empty chunks.
    pub free_chunks: usize,
    /// The number of chunks of clean records, excluding the one being filled.
    pub clean_chunks: usize,
    /// The total number of hash table slots.
    pub slots: usize,
    /// Slots that point at a record.
    pub slots_used: usize,
    /// Slots that point at a memtable's record, or are reserved for one.
    pub dirty_slots: usize,
    /// Records evicted to free space.
    pub evicted: u64,
    /// Records that were due for eviction, but got a second chance because they had been read.
    pub kept: u64,
    /// Records that were read from the LSM tree and cached.
    pub filled: u64,
    /// Records that were read from the LSM tree but denied admission.
    pub refused: u64,
    /// The number of full sweeps of the hash table to remove deleted keys.
    pub sweeps: u64,
}

impl Memory {
    /// Allocates a hash table of about `table_bytes` and an arena of about `arena_bytes` (see [`Budget::of`]). `advise` is
    /// called with each large region before it is first touched.
    pub fn new(
        table_bytes: usize,
        arena_bytes: usize,
        advise: impl Fn(*const u8, usize),
    ) -> Result<Arc<Self>> {
        if arena_bytes < budget::MIN_ARENA_BYTES {
            let detail = format!("{arena_bytes} bytes is too small; raise the memory budget");
            return Err(Error::new(ErrorKind::Invalid, "allocating memory", detail));
        }
        let (buckets, doorkeeper_entries) = budget::split_table_bytes(table_bytes);
        let arena = Arena::new(arena_bytes, budget::chunk_bytes(arena_bytes))?;
        let table = Table::new(buckets)?;
        for (start, bytes) in [table.region(), arena.region()] {
            advise(start, bytes);
        }
        let chunks = arena.chunk_count();
        Ok(Arc::new(Self {
            max_used_slots: table.slots() / 20 * 17,
            table,
            arena,
            doorkeeper: Doorkeeper::new(doorkeeper_entries)?,
            lists: Mutex::new(ChunkLists::all_free(chunks)),
            free_count: AtomicUsize::new(chunks as usize),
            filler: Mutex::new(CacheFiller::default()),
            newest_removed_seq: AtomicU64::new(0),
            max_chunks: AtomicUsize::new(chunks as usize),
            next_owner: AtomicU64::new(1),
            spilling_set_count: AtomicUsize::new(0),
            counters: Counters::default(),
        }))
    }

    /// Whether a chunk is large enough for this record. A record that does not fit never will.
    pub fn fits(&self, record: &Record<'_>) -> bool {
        self.arena.words_of(record).is_some()
    }

    /// Points the hash table at `addr`, the newest version of its key, which was written by a [`ChunkSet`] that is still
    /// live. Called by the task that applies writes, in sequence number order for each key.
    ///
    /// Returns `None` only if every slot holds a memtable record, which [`ChunkSet::write`] prevents.
    pub fn publish(&self, hash: u64, addr: Addr) -> Option<PreviousVersion> {
        if self.table.used_slots() >= self.max_used_slots {
            self.reclaim_slots();
        }
        let header = self.arena.header(addr);
        let mut home = self.table.lock(hash);
        let same_key = |other| self.arena.same_key(addr, header, other);
        let Some(found) = home.find(same_key) else {
            return home.insert(addr).then_some(PreviousVersion::Unknown);
        };
        // The slot keeps its recently-read mark, which applies to the key rather than the version.
        home.redirect(found, addr);
        let old = found.contents.addr()?;
        let old_header = self.arena.header(old);
        let previous = PreviousVersion::Known {
            seq: old_header.seq(),
            kind: old_header.kind()?,
            deadline_ms: self.arena.deadline_ms(old, old_header),
        };
        self.arena.supersede(old, old_header, addr);
        self.arena.unlink(old);
        Some(previous)
    }

    /// Removes the key's entry if it still points at the obsolete record at `addr`. The record must be clean, or its key
    /// must never be read again.
    pub fn remove_if(&self, hash: u64, addr: Addr) {
        let mut home = self.table.lock(hash);
        if let Some(found) = home.find(|other| other == addr) {
            self.unlink(&mut home, found, addr);
        }
    }

    /// Whether memtables have spilled records, which the hash table does not index.
    #[inline]
    fn is_spilling(&self) -> bool {
        self.spilling_set_count.load(Ordering::Acquire) > 0
    }

    /// Removes the entry of a key whose newer version has spilled, and prevents readers from caching an older one.
    fn remove_older(&self, hash: u64, newer: &Record<'_>) {
        self.newest_removed_seq
            .fetch_max(newer.seq, Ordering::Relaxed);
        let mut home = self.table.lock(hash);
        let has_key = |addr| self.arena.has_key(addr, self.arena.header(addr), newer.key);
        if let Some(found) = home.find(has_key)
            && let Some(addr) = found.contents.addr()
        {
            self.unlink(&mut home, found, addr);
        }
    }

    /// Returns the current statistics. Takes a lock; use [`Self::dirty_slots`] on the hot path.
    pub fn stats(&self) -> MemoryStats {
        let lists = self.lists.lock();
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        MemoryStats {
            chunk_bytes: self.chunk_bytes(),
            chunks: self.arena.chunk_count() as usize - lists.released.len(),
            free_chunks: lists.free.len(),
            clean_chunks: lists.clean.len(),
            slots: self.table.slots(),
            slots_used: self.table.used_slots(),
            dirty_slots: self.arena.dirty_count(),
            evicted: count(&self.counters.evicted),
            kept: count(&self.counters.second_chances),
            filled: count(&self.counters.filled),
            refused: count(&self.counters.rejected_fills),
            sweeps: count(&self.counters.sweeps),
        }
    }

    /// Returns the chunk size, which is the maximum size of a record including its header.
    pub fn chunk_bytes(&self) -> usize {
        self.arena.chunk_words() * 8
    }

    /// Returns the address and size of the hash table's memory region.
    pub(crate) fn table_region(&self) -> (*const u8, usize) {
        self.table.region()
    }

    /// Returns the address and size of the arena's memory region.
    pub fn arena_region(&self) -> (*const u8, usize) {
        self.arena.region()
    }

    /// Returns the arena's high-water mark: the offset beyond which nothing has ever been written.
    pub fn arena_written(&self) -> usize {
        self.lists.lock().first_untouched as usize * self.chunk_bytes()
    }

    /// Returns the total number of slots. Writes are no longer accepted once 85% are dirty.
    pub fn slots(&self) -> usize {
        self.table.slots()
    }

    /// Returns the number of slots that point at memtable records or are reserved for one.
    pub fn dirty_slots(&self) -> usize {
        self.arena.dirty_count()
    }

    /// Removes a slot under its home bucket's lock, and prevents readers of older snapshots from caching stale versions.
    fn unlink(&self, home: &mut HomeBucket<'_>, found: table::SlotMatch, addr: Addr) {
        let seq = self.arena.header(addr).seq();
        self.newest_removed_seq.fetch_max(seq, Ordering::Relaxed);
        home.remove(found);
        self.arena.unlink(addr);
    }
}

impl std::fmt::Debug for Memory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Memory")
            .field("stats", &self.stats())
            .finish_non_exhaustive()
    }
}
