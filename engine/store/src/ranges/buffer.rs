//! The write buffer of an [apply batch](super::apply_batch): the last write to each key, until it goes to the memtable.
//!
//! Entries read through the buffer transparently, so batch boundaries do not affect their results. A record that many
//! entries change, such as the header of a queue, is copied to the arena only once.
//!
//! The buffer holds records, not open collections. A collection is decoded lazily, so keeping its handle would save little.
//! Records make a failed command easy to roll back, and keep its quota charges independent of batch boundaries.

use std::ops::Range;

use bytes::Bytes;
use hashbrown::HashTable;

use super::WriteOp;
use crate::db::Meta;
use crate::prefetch::prefetch_all;

/// The maximum overhead of a write in a memtable, besides its key and value.
const RECORD_OVERHEAD_BYTES: usize = 64;
/// The hardware prefetcher loads the rest of a longer value.
const MAX_PREFETCHED_BYTES: usize = 1024;

/// The last put or delete of each key in an apply batch. Range deletes are not buffered.
#[derive(Default)]
pub(super) struct WriteBuffer {
    keys: Vec<u8>,
    writes: Vec<BufferedWrite>,
    /// Indexes into `writes`.
    index: HashTable<u32>,
    bytes: usize,
}

struct BufferedWrite {
    hash: u64,
    key: Range<usize>,
    /// `None` deletes the key.
    value: Option<(Bytes, Meta)>,
    is_blind: bool,
}

/// The last write to a key.
pub(super) struct Write<'a> {
    pub hash: u64,
    pub key: &'a [u8],
    pub value: Option<(&'a Bytes, Meta)>,
    /// Whether any write to the key was blind, and so assumed that the key was absent.
    pub is_blind: bool,
}

fn len_of(value: Option<&(Bytes, Meta)>) -> usize {
    value.map_or(0, |(bytes, _)| bytes.len())
}

impl WriteBuffer {
    /// An upper bound on the size of the writes in a memtable.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    #[inline]
    fn position(&self, hash: u64, key: &[u8]) -> Option<usize> {
        let is_match = |&index: &u32| {
            let write = &self.writes[index as usize];
            write.hash == hash && self.keys[write.key.clone()] == *key
        };
        self.index.find(hash, is_match).map(|&index| index as usize)
    }

    /// Returns the buffered value of `key`: `Some(None)` if it was deleted, and `None` if it was not written.
    #[inline]
    pub(super) fn get(&self, hash: u64, key: &[u8]) -> Option<Option<&(Bytes, Meta)>> {
        Some(self.writes[self.position(hash, key)?].value.as_ref())
    }

    /// Buffers a put or a delete of `key`.
    #[inline]
    pub(super) fn insert(&mut self, hash: u64, key: &[u8], op: WriteOp, is_blind: bool) {
        debug_assert!(!matches!(op, WriteOp::DeleteRange(_)));
        let value = match op {
            WriteOp::Put(value, meta) => Some((value, meta)),
            WriteOp::Delete | WriteOp::DeleteRange(_) => None,
        };
        self.bytes += len_of(value.as_ref());
        if let Some(index) = self.position(hash, key) {
            let write = &mut self.writes[index];
            self.bytes -= len_of(write.value.as_ref());
            (write.value, write.is_blind) = (value, write.is_blind || is_blind);
            return;
        }
        self.bytes += key.len() + RECORD_OVERHEAD_BYTES;
        let (writes, start) = (&mut self.writes, self.keys.len());
        self.keys.extend_from_slice(key);
        let hash_of = |&index: &u32| writes[index as usize].hash;
        self.index.insert_unique(hash, writes.len() as u32, hash_of);
        writes.push(BufferedWrite {
            hash,
            key: start..self.keys.len(),
            value,
            is_blind,
        });
    }

    /// The hash of a key, by its position in [`Self::writes`].
    #[inline]
    pub(super) fn hash_at(&self, index: usize) -> Option<u64> {
        self.writes.get(index).map(|write| write.hash)
    }

    /// Prefetches a value, by its position in [`Self::writes`].
    #[inline]
    pub(super) fn prefetch_value(&self, index: usize) {
        let write = self.writes.get(index);
        if let Some((value, _)) = write.and_then(|write| write.value.as_ref()) {
            prefetch_all(&value[..value.len().min(MAX_PREFETCHED_BYTES)]);
        }
    }

    pub(super) fn writes(&self) -> impl Iterator<Item = Write<'_>> {
        self.writes.iter().map(|write| Write {
            hash: write.hash,
            key: &self.keys[write.key.clone()],
            value: write.value.as_ref().map(|(bytes, meta)| (bytes, *meta)),
            is_blind: write.is_blind,
        })
    }

    pub(super) fn clear(&mut self) {
        // Clearing a hash table takes time proportional to its peak size, and most apply batches are short.
        if self.writes.len() < 16 {
            for (index, write) in (0..).zip(&self.writes) {
                if let Ok(entry) = self.index.find_entry(write.hash, |&other| other == index) {
                    entry.remove();
                }
            }
        }
        if !self.index.is_empty() {
            self.index.clear();
        }
        self.keys.clear();
        self.writes.clear();
        self.bytes = 0;
    }
}
