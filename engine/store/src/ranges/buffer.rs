//! The write buffer of a [step](super::step): the last write to each key, until the step writes them to the memtable.
//!
//! Entries read through it, and cannot tell it from the store. So where steps end has no effect on what entries do, and
//! a record that many of them change, such as the header of a queue, is copied to the arena once.
//!
//! The buffer holds records, not open collections. A collection is decoded lazily, so keeping its handle would save
//! little. Records make a failed command easy to roll back, and its quota charges are the same wherever a step ends.

use std::ops::Range;

use bytes::Bytes;
use hashbrown::HashTable;

use super::Action;
use crate::db::Meta;
use crate::prefetch::prefetch_all;

/// What a write takes in a memtable besides its key and value, at most.
const RECORD_BYTES: usize = 64;
/// The processor prefetches the rest of a longer value by itself.
const MAX_PREFETCHED_BYTES: usize = 1024;

/// See the module. It holds no range deletes.
#[derive(Default)]
pub(super) struct WriteBuffer {
    keys: Vec<u8>,
    writes: Vec<Buffered>,
    /// Indexes into `writes`.
    index: HashTable<u32>,
    bytes: usize,
}

struct Buffered {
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
    /// Whether any write to the key has assumed it to be absent.
    pub is_blind: bool,
}

fn len_of(value: Option<&(Bytes, Meta)>) -> usize {
    value.map_or(0, |(bytes, _)| bytes.len())
}

impl WriteBuffer {
    /// What the writes will take in a memtable, at most.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    #[inline]
    fn position(&self, hash: u64, key: &[u8]) -> Option<usize> {
        let is_it = |&at: &u32| {
            let write = &self.writes[at as usize];
            write.hash == hash && self.keys[write.key.clone()] == *key
        };
        self.index.find(hash, is_it).map(|&at| at as usize)
    }

    /// What the writes leave of a key with this hash; `None` if they do not concern it.
    #[inline]
    pub(super) fn get(&self, hash: u64, key: &[u8]) -> Option<Option<&(Bytes, Meta)>> {
        Some(self.writes[self.position(hash, key)?].value.as_ref())
    }

    /// Adds a put or a delete of a key with this hash.
    #[inline]
    pub(super) fn insert(&mut self, hash: u64, key: &[u8], action: Action, is_blind: bool) {
        debug_assert!(!matches!(action, Action::DeleteUpto(_)));
        let value = match action {
            Action::Put(value, meta) => Some((value, meta)),
            Action::Delete | Action::DeleteUpto(_) => None,
        };
        self.bytes += len_of(value.as_ref());
        if let Some(at) = self.position(hash, key) {
            let write = &mut self.writes[at];
            self.bytes -= len_of(write.value.as_ref());
            (write.value, write.is_blind) = (value, write.is_blind || is_blind);
            return;
        }
        self.bytes += key.len() + RECORD_BYTES;
        let (writes, start) = (&mut self.writes, self.keys.len());
        self.keys.extend_from_slice(key);
        (self.index).insert_unique(hash, writes.len() as u32, |&at| writes[at as usize].hash);
        writes.push(Buffered {
            hash,
            key: start..self.keys.len(),
            value,
            is_blind,
        });
    }

    /// The hash of a key, by its position in [`Self::writes`].
    #[inline]
    pub(super) fn hash_at(&self, at: usize) -> Option<u64> {
        self.writes.get(at).map(|write| write.hash)
    }

    /// Prefetches a value, by its position in [`Self::writes`].
    #[inline]
    pub(super) fn prefetch_value(&self, at: usize) {
        if let Some((value, _)) = self.writes.get(at).and_then(|write| write.value.as_ref()) {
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
        // Clearing a table takes as long as it has ever been, and most steps are short.
        if self.writes.len() < 16 {
            for (at, write) in (0..).zip(&self.writes) {
                if let Ok(entry) = self.index.find_entry(write.hash, |&other| other == at) {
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
