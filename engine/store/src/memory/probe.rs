//! The hot path: finding a key's newest version without taking a lock or waiting for anything.
//!
//! The order of loads and fences here is the one that the parent module explains. A hit touches two cache lines it
//! cannot foresee, the bucket and the record's first.

use std::sync::atomic::{AtomicU64, Ordering, fence};

use super::bucket::{Bucket, Patience};
use super::layout::{Header, load_bytes};
use super::table::tag;
use super::{Addr, Memory};
use crate::prefetch::prefetch;
use crate::record::Kind;

/// What the table knows of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
// A tag of one byte would have the fields copied in unaligned pieces.
#[repr(usize)]
pub enum Probe {
    /// This is the newest version; a tombstone is one too.
    Hit {
        /// When it was written.
        seq: u64,
        /// Its kind.
        kind: Kind,
        /// When it expires, in milliseconds since the Unix epoch; 0 for never.
        deadline_ms: u64,
        /// Where it lay, for [`Memory::forget_if`] and, if a memtable holds it, [`super::Chunks`].
        addr: Addr,
    },
    /// The newest version is newer than the reader's snapshot, or may have spilled; what the reader sees lies in a
    /// memtable or below.
    Newer,
    /// The key has no entry. So no memtable has a version of it, unless [`Memory::sweep`] removed it. Take the state to
    /// search below *after* this answer: records that were in a memtable before may have been flushed meanwhile.
    Missing,
}

/// Where a probe puts the value that it finds: a buffer, or `()` if only the rest is of interest.
pub trait ValueOut {
    /// The bytes that it holds.
    fn len(&self) -> usize;
    /// Whether it holds none.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }
    /// Drops all but the first bytes.
    fn truncate(&mut self, len: usize);
    /// Appends `len` bytes, which lie in these words.
    fn load(&mut self, words: &[AtomicU64], len: usize);
}

impl ValueOut for Vec<u8> {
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

impl ValueOut for () {
    fn len(&self) -> usize {
        0
    }

    fn truncate(&mut self, _len: usize) {}

    fn load(&mut self, _words: &[AtomicU64], _len: usize) {}
}

/// How many probes of a batch are under way at once.
const WINDOW: usize = 16;

impl Memory {
    /// Looks a key up for a reader whose snapshot is `seq_max`, and appends the value to `value`.
    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    pub fn probe(&self, hash: u64, key: &[u8], seq_max: u64, value: &mut impl ValueOut) -> Probe {
        let start = value.len();
        match self.attempt(hash, key, seq_max, value) {
            Some(probe) => probe,
            None => self.attempt_again(hash, key, seq_max, value, start),
        }
    }

    #[cold]
    fn attempt_again(
        &self,
        hash: u64,
        key: &[u8],
        seq_max: u64,
        value: &mut impl ValueOut,
        start: usize,
    ) -> Probe {
        let mut patience = Patience::default();
        loop {
            patience.wait();
            value.truncate(start);
            if let Some(probe) = self.attempt(hash, key, seq_max, value) {
                return probe;
            }
        }
    }

    /// `None` if a writer interfered.
    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    fn attempt(
        &self,
        hash: u64,
        key: &[u8],
        seq_max: u64,
        value: &mut impl ValueOut,
    ) -> Option<Probe> {
        let index = self.table.home(hash);
        let home = self.table.bucket(index);
        let version = home.version(Ordering::Acquire);
        if version.is_locked() {
            return None;
        }
        let sought = Sought {
            tag: tag(hash),
            key,
            seq_max,
        };
        let found = match self.look_in(home, &sought, value) {
            Look::Absent if !home.spill().is_none() => self.look_beyond(index, &sought, value),
            look => look,
        };
        let probe = match found {
            Look::Found(probe) => probe,
            Look::Absent => {
                fence(Ordering::Acquire);
                match self.is_spilling() {
                    true => Probe::Newer,
                    false => Probe::Missing,
                }
            }
            Look::Torn => return None,
        };
        (home.version(Ordering::Relaxed) == version).then_some(probe)
    }

    /// Most keys lie in their home bucket.
    #[inline(never)]
    fn look_beyond(&self, index: usize, sought: &Sought<'_>, value: &mut impl ValueOut) -> Look {
        let all = self.table.bucket_count() - 1;
        let spill = self.table.bucket(index).spill();
        let reach = spill.reach().unwrap_or(all).min(all);
        for distance in 1..=reach {
            let bucket = self.table.bucket(self.table.after(index, distance));
            match self.look_in(bucket, sought, value) {
                Look::Absent => (),
                look => return look,
            }
        }
        Look::Absent
    }

    /// After anything but `Absent` an acquire fence has been passed.
    #[inline(always)]
    fn look_in(&self, bucket: &Bucket, sought: &Sought<'_>, value: &mut impl ValueOut) -> Look {
        let mut bits = bucket.matches(sought.tag);
        while bits != 0 {
            let i = bits.trailing_zeros() as usize;
            bits &= bits - 1;
            let slot = bucket.slot(i);
            let Some(addr) = slot.addr() else { continue };
            self.prefetch_record(addr);
            fence(Ordering::Acquire);
            let header = self.arena.header(addr);
            if !self.arena.has_key(addr, header, sought.key) {
                continue;
            }
            let probe = self.hit(addr, header, sought.seq_max, value);
            fence(Ordering::Acquire);
            let (Some(probe), true) = (probe, bucket.slot(i) == slot) else {
                return Look::Torn;
            };
            bucket.reference(i, true);
            return Look::Found(probe);
        }
        Look::Absent
    }

    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    fn hit(
        &self,
        addr: Addr,
        header: Header,
        seq_max: u64,
        value: &mut impl ValueOut,
    ) -> Option<Probe> {
        if header.seq() > seq_max {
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

    /// Probes for several keys, given with their hashes, so that their cache misses overlap. Calls `each` with each
    /// answer, the key's number and the value in a buffer, which may be taken.
    pub fn probe_batch(
        &self,
        keys: &[(u64, &[u8])],
        seq_max: u64,
        mut each: impl FnMut(usize, Probe, &mut Vec<u8>),
    ) {
        let mut value = Vec::new();
        for (window, keys) in keys.chunks(WINDOW).enumerate() {
            for &(hash, _) in keys {
                self.prefetch_bucket(hash);
            }
            for &(hash, _) in keys {
                self.prefetch_match(hash);
            }
            for (i, &(hash, key)) in keys.iter().enumerate() {
                value.clear();
                let probe = self.probe(hash, key, seq_max, &mut value);
                each(window * WINDOW + i, probe, &mut value);
            }
        }
    }

    /// Prefetches the buckets of keys that will be read or written soon, and then their records, so that the cache
    /// misses overlap. Pays for up to some hundred keys: more would push the first ones out of the cache again.
    pub fn prefetch(&self, hashes: &[u64]) {
        hashes.iter().for_each(|&hash| self.prefetch_bucket(hash));
        hashes.iter().for_each(|&hash| self.prefetch_match(hash));
    }

    /// Prefetches the home bucket of a key.
    #[inline]
    pub(crate) fn prefetch_bucket(&self, hash: u64) {
        prefetch(std::ptr::from_ref(self.table.bucket(self.table.home(hash))).cast());
    }

    /// Prefetches the record that the key's home bucket seems to point at.
    #[inline]
    pub(super) fn prefetch_match(&self, hash: u64) {
        let bucket = self.table.bucket(self.table.home(hash));
        let bits = bucket.matches(tag(hash));
        if bits != 0
            && let Some(addr) = bucket.slot(bits.trailing_zeros() as usize).addr()
        {
            self.prefetch_record(addr);
        }
    }

    /// Prefetches a record, so that its later lines need not wait for its length.
    #[inline]
    pub(super) fn prefetch_record(&self, addr: Addr) {
        let first = self.arena.pointer(addr);
        for line in 0..addr.lines() {
            prefetch(first.wrapping_add(64 * line));
        }
    }
}

struct Sought<'a> {
    tag: u16,
    key: &'a [u8],
    seq_max: u64,
}

/// What one bucket holds for the key, if the home bucket's version confirms it.
enum Look {
    Found(Probe),
    /// A match that changed while it was read.
    Torn,
    Absent,
}
