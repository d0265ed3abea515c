//! The hot path: a lock-free lookup of a key's newest version.
//!
//! The parent module explains the order of the loads and fences. A hit accesses two unpredictable cache lines: the bucket,
//! and the first line of the record.

use std::sync::atomic::{AtomicU64, Ordering, fence};

use super::bucket::{Backoff, Bucket};
use super::layout::{Header, load_bytes};
use super::table::tag;
use super::{Addr, Memory};
use crate::prefetch::prefetch;
use crate::record::Kind;

/// The result of a hash table lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
// With a one-byte discriminant, the fields would be copied in unaligned pieces.
#[repr(usize)]
pub enum Probe {
    /// The key's newest version, which may be a tombstone.
    Hit {
        /// The version's sequence number.
        seq: u64,
        /// The record's kind.
        kind: Kind,
        /// The expiry time in milliseconds since the Unix epoch; 0 for none.
        deadline_ms: u64,
        /// The record's address at the time, for [`Memory::remove_if`] and, if a memtable holds it,
        /// [`super::SharedChunks`].
        addr: Addr,
    },
    /// The newest version is newer than the reader's snapshot, or may have spilled. The visible version is in a memtable or
    /// an SSTable.
    Newer,
    /// The key has no entry, so no memtable has a version of it, unless [`Memory::sweep`] removed it. Get the view of the
    /// LSM tree *after* this result: records that were in a memtable may have been flushed meanwhile.
    Missing,
}

/// The destination of a probed value: a buffer, or `()` if only the metadata is needed.
pub trait ValueSink {
    /// Returns the length in bytes.
    fn len(&self) -> usize;
    /// Whether the length is zero.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }
    /// Shortens the contents to `len` bytes.
    fn truncate(&mut self, len: usize);
    /// Appends the first `len` bytes of `words`.
    fn load(&mut self, words: &[AtomicU64], len: usize);
}

impl ValueSink for Vec<u8> {
    #[inline]
    fn len(&self) -> usize {
        self.len()
    }

    #[inline]
    fn truncate(&mut self, len: usize) {
        self.truncate(len);
    }

    #[inline]
    fn load(&mut self, words: &[AtomicU64], len: usize) {
        load_bytes(words, len, self);
    }
}

impl ValueSink for () {
    fn len(&self) -> usize {
        0
    }

    fn truncate(&mut self, _len: usize) {}

    fn load(&mut self, _words: &[AtomicU64], _len: usize) {}
}

/// The number of probes in a batch that are prefetched together.
const PROBE_WINDOW_LEN: usize = 16;
/// The number of keys whose buckets are prefetched before any of their records.
const PREFETCH_GROUP_LEN: usize = 32;
/// Prefetching more keys would evict the first ones from the CPU cache.
const MAX_PREFETCHED_KEYS: usize = 1024;

impl Memory {
    /// Looks up a key for a reader whose snapshot is `max_seq`, and appends the value to `value`.
    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    pub fn probe(&self, hash: u64, key: &[u8], max_seq: u64, value: &mut impl ValueSink) -> Probe {
        // No rare case is a function of its own. Its result would be returned through memory, and then so would that of
        // the common case, in stores that the CPU cannot forward to the wider loads that follow.
        let (start, mut backoff) = (value.len(), Backoff::default());
        loop {
            if let Some(probe) = self.try_probe(hash, key, max_seq, value) {
                return probe;
            }
            backoff.wait();
            value.truncate(start);
        }
    }

    /// Probes once. Returns `None` if a concurrent write interfered.
    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    fn try_probe(
        &self,
        hash: u64,
        key: &[u8],
        max_seq: u64,
        value: &mut impl ValueSink,
    ) -> Option<Probe> {
        let index = self.table.home_index(hash);
        let home = self.table.bucket(index);
        let version = home.version(Ordering::Acquire);
        if version.is_locked() {
            return None;
        }
        let target = ProbeTarget {
            tag: tag(hash),
            key,
            max_seq,
        };
        let (mut bucket, mut distance) = (home, 0);
        let probe = loop {
            match self.search_bucket(bucket, &target, value) {
                BucketSearch::Found(probe) => break probe,
                BucketSearch::Torn => return None,
                BucketSearch::Absent => distance += 1,
            }
            if distance > self.table.probe_distance(home.overflow()) {
                fence(Ordering::Acquire);
                break match self.is_spilling() {
                    true => Probe::Newer,
                    false => Probe::Missing,
                };
            }
            bucket = self.table.bucket(self.table.index_after(index, distance));
        };
        (home.version(Ordering::Relaxed) == version).then_some(probe)
    }

    /// Searches one bucket. Any result other than `Absent` is preceded by an acquire fence.
    #[inline(always)]
    fn search_bucket(
        &self,
        bucket: &Bucket,
        target: &ProbeTarget<'_>,
        value: &mut impl ValueSink,
    ) -> BucketSearch {
        let mut bits = bucket.matches(target.tag);
        while bits != 0 {
            let i = bits.trailing_zeros() as usize;
            bits &= bits - 1;
            let slot = bucket.slot(i);
            let Some(addr) = slot.addr() else { continue };
            self.prefetch_record(addr);
            fence(Ordering::Acquire);
            let header = self.arena.header(addr);
            if !self.arena.has_key(addr, header, target.key) {
                continue;
            }
            let probe = self.read_hit(addr, header, target.max_seq, value);
            fence(Ordering::Acquire);
            let (Some(probe), true) = (probe, bucket.slot(i) == slot) else {
                return BucketSearch::Torn;
            };
            bucket.set_referenced(i, true);
            return BucketSearch::Found(probe);
        }
        BucketSearch::Absent
    }

    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    fn read_hit(
        &self,
        addr: Addr,
        header: Header,
        max_seq: u64,
        value: &mut impl ValueSink,
    ) -> Option<Probe> {
        if header.seq() > max_seq {
            return Some(Probe::Newer);
        }
        self.arena.copy_value(addr, header, value)?;
        Some(Probe::Hit {
            seq: header.seq(),
            kind: header.kind()?,
            deadline_ms: self.arena.deadline_ms(addr, header),
            addr,
        })
    }

    /// Looks up several `(hash, key)` pairs, so that their cache misses overlap. Calls `visit` with each key's index, its
    /// result, and a buffer with its value, which may be taken.
    pub fn probe_batch(
        &self,
        keys: &[(u64, &[u8])],
        max_seq: u64,
        mut visit: impl FnMut(usize, Probe, &mut Vec<u8>),
    ) {
        let mut value = Vec::new();
        for (window, keys) in keys.chunks(PROBE_WINDOW_LEN).enumerate() {
            for &(hash, _) in keys {
                self.prefetch_bucket(hash);
            }
            for &(hash, _) in keys {
                self.prefetch_match(hash);
            }
            for (i, &(hash, key)) in keys.iter().enumerate() {
                value.clear();
                let probe = self.probe(hash, key, max_seq, &mut value);
                visit(window * PROBE_WINDOW_LEN + i, probe, &mut value);
            }
        }
    }

    /// Prefetches the buckets of keys that will be read or written soon, and then their records, so that the cache misses
    /// overlap.
    pub fn prefetch(&self, hashes: impl Iterator<Item = u64>) {
        let (mut group, mut len) = ([0; PREFETCH_GROUP_LEN], 0);
        for hash in hashes.take(MAX_PREFETCHED_KEYS) {
            group[len] = hash;
            len = (len + 1) % PREFETCH_GROUP_LEN;
            if len == 0 {
                self.prefetch_together(&group);
            }
        }
        self.prefetch_together(&group[..len]);
    }

    fn prefetch_together(&self, hashes: &[u64]) {
        hashes.iter().for_each(|&hash| self.prefetch_bucket(hash));
        hashes.iter().for_each(|&hash| self.prefetch_match(hash));
    }

    /// Prefetches the home bucket of a key.
    #[inline]
    pub(crate) fn prefetch_bucket(&self, hash: u64) {
        prefetch(std::ptr::from_ref(self.table.bucket(self.table.home_index(hash))).cast());
    }

    /// Prefetches the first record in the key's home bucket whose tag matches.
    #[inline]
    pub(super) fn prefetch_match(&self, hash: u64) {
        let bucket = self.table.bucket(self.table.home_index(hash));
        let bits = bucket.matches(tag(hash));
        if bits != 0
            && let Some(addr) = bucket.slot(bits.trailing_zeros() as usize).addr()
        {
            self.prefetch_record(addr);
        }
    }

    /// Prefetches a record's cache lines together, without first loading its length.
    #[inline]
    pub(super) fn prefetch_record(&self, addr: Addr) {
        let first = self.arena.pointer(addr);
        for line in 0..addr.lines() {
            prefetch(first.wrapping_add(64 * line));
        }
    }
}

struct ProbeTarget<'a> {
    tag: u16,
    key: &'a [u8],
    max_seq: u64,
}

/// The result of searching one bucket. Valid only if the home bucket's version is unchanged afterwards.
enum BucketSearch {
    Found(Probe),
    /// A match that changed while it was read.
    Torn,
    Absent,
}
