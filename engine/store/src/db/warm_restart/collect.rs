//! Collects hot keys from the hash table and sorts them incrementally.

use std::cmp::Reverse;
use std::collections::binary_heap::{BinaryHeap, PeekMut};

use crate::memory::{HotKey, Memory};
use crate::record::hash_key;
use crate::sorted::sort_cold;

/// The minimum number of keys per sorted run.
const MIN_RUN_KEYS: usize = 4096;
/// A soft limit on the key bytes copied in one scan of buckets. It is rarely reached.
const MAX_BATCH_BYTES: usize = 1 << 20;
/// Limits on the number and total size of the saved keys.
const MAX_KEYS: usize = 1 << 20;
const MAX_TOTAL_KEY_BYTES: usize = 32 << 20;
/// The collected keys may use at most the memory budget divided by this number.
const BUDGET_DIVISOR: usize = 16;

#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    keys: usize,
    /// The limit on the memory of the collected keys.
    key_bytes: usize,
    /// The limit on the total size of the keys' records in the arena.
    record_bytes: usize,
}

impl Limits {
    /// Derives the limits from how much a restart would load, capped by the memory available for collecting.
    pub(super) fn new(memory: &Memory, memory_bytes: usize) -> Self {
        let (keys, record_bytes) = memory.preload_limits();
        Self {
            keys: keys.min(MAX_KEYS),
            key_bytes: (memory_bytes / BUDGET_DIVISOR).min(MAX_TOTAL_KEY_BYTES),
            record_bytes,
        }
    }
}

/// The hot keys of a few buckets. Cache fills and evictions block while they are copied here, so other work is deferred.
#[derive(Default)]
pub(super) struct KeyBatch {
    bytes: Vec<u8>,
    /// The length of each key, and the size of its record in the arena.
    lengths: Vec<(usize, usize)>,
}

impl KeyBatch {
    /// Adds a key, unless unusually long keys have filled the batch.
    pub(super) fn push(&mut self, hot_key: HotKey<'_>) {
        if self.bytes.len() < MAX_BATCH_BYTES {
            self.bytes.extend_from_slice(hot_key.key);
            self.lengths.push((hot_key.key.len(), hot_key.record_bytes));
        }
    }
}

/// The collected hot keys, in sorted runs.
#[derive(Default)]
pub(super) struct HotKeySet {
    bytes: Vec<u8>,
    /// The offset and length of each key in `bytes`.
    spans: Vec<(u32, u32)>,
    /// The end of each run, as an index into `spans`.
    runs: Vec<usize>,
    record_bytes: usize,
    /// An order-independent hash of the keys.
    pub fingerprint: u64,
}

impl HotKeySet {
    /// Drains `batch`, adding its keys until a limit is reached.
    pub(super) fn add_batch(&mut self, batch: &mut KeyBatch, limits: Limits) {
        let mut keys = &batch.bytes[..];
        for (len, record_bytes) in batch.lengths.drain(..) {
            let (key, rest) = keys.split_at(len);
            keys = rest;
            if self.is_full(limits) {
                break;
            }
            self.record_bytes += record_bytes;
            self.fingerprint = self.fingerprint.wrapping_add(hash_key(key));
            // `MAX_TOTAL_KEY_BYTES` plus one key fits in 32 bits.
            self.spans.push((self.bytes.len() as u32, len as u32));
            self.bytes.extend_from_slice(key);
        }
        batch.bytes.clear();
        if self.spans.len() - self.sorted_len() >= MIN_RUN_KEYS {
            self.end_run();
        }
    }

    /// The number of keys in finished runs.
    fn sorted_len(&self) -> usize {
        self.runs.last().copied().unwrap_or(0)
    }

    /// Sorts the current run. Must also be called after the last key.
    pub(super) fn end_run(&mut self) {
        let start = self.sorted_len();
        let bytes = &self.bytes;
        let key = |&(at, len): &(u32, u32)| &bytes[at as usize..][..len as usize];
        sort_cold(&mut self.spans[start..], |a, b| key(a).cmp(key(b)));
        self.runs.push(self.spans.len());
    }

    pub(super) fn is_full(&self, limits: Limits) -> bool {
        self.spans.len() >= limits.keys
            || self.bytes.len() + size_of_val(&*self.spans) >= limits.key_bytes
            || self.record_bytes >= limits.record_bytes
    }

    pub(super) fn len(&self) -> usize {
        self.spans.len()
    }

    /// An approximate upper bound on the size of the encoded file.
    pub(super) fn file_bytes(&self) -> u64 {
        (self.bytes.len() + 6 * self.spans.len() + 1024) as u64
    }

    /// Returns the keys in order, without duplicates.
    pub(super) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        let starts = [0].into_iter().chain(self.runs.iter().copied());
        let runs = starts.zip(&self.runs);
        let runs = runs.map(|(start, &end)| self.spans[start..end].iter());
        let mut runs: Vec<_> = runs.collect();
        let key = |&(at, len): &(u32, u32)| &self.bytes[at as usize..][..len as usize];
        let firsts = runs.iter_mut().enumerate();
        let mut heads: BinaryHeap<_> = firsts
            .filter_map(|(run, keys)| Some(Reverse((key(keys.next()?), run))))
            .collect();
        let mut last = None;
        std::iter::from_fn(move || {
            loop {
                let mut head = heads.peek_mut()?;
                let Reverse((smallest, run)) = *head;
                match runs[run].next() {
                    Some(next) => *head = Reverse((key(next), run)),
                    None => _ = PeekMut::pop(head),
                }
                // A key can be collected twice if its record moved during the scan.
                if last.replace(smallest) != Some(smallest) {
                    return Some(smallest);
                }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;

    const UNLIMITED: Limits = Limits {
        keys: usize::MAX,
        key_bytes: usize::MAX,
        record_bytes: usize::MAX,
    };

    fn collect(keys: &[Vec<u8>], limits: Limits) -> HotKeySet {
        let mut hot_keys = HotKeySet::default();
        let mut batch = KeyBatch::default();
        for keys in keys.chunks(300) {
            for key in keys {
                batch.push(HotKey {
                    key,
                    deadline_ms: 0,
                    record_bytes: 100,
                });
            }
            hot_keys.add_batch(&mut batch, limits);
        }
        hot_keys.end_run();
        hot_keys
    }

    #[test]
    fn keys_from_many_runs_are_sorted_and_deduplicated() {
        let mut rng = Random::new(3);
        for count in [0, 1, MIN_RUN_KEYS, MIN_RUN_KEYS + 1, 5 * MIN_RUN_KEYS - 7] {
            let keys: Vec<Vec<u8>> = (0..count)
                .map(|_| rng.below(20_000).to_string().into_bytes())
                .collect();
            let expected: std::collections::BTreeSet<_> = keys.iter().map(|key| &key[..]).collect();
            let hot_keys = collect(&keys, UNLIMITED);
            assert!(hot_keys.keys().eq(expected), "{count}");
        }
    }

    #[test]
    fn the_same_keys_have_the_same_fingerprint_in_any_order() {
        let mut keys: Vec<Vec<u8>> = (0..100_u32).map(|i| i.to_be_bytes().to_vec()).collect();
        let before = collect(&keys, UNLIMITED).fingerprint;
        keys.reverse();
        assert_eq!(collect(&keys, UNLIMITED).fingerprint, before);
        keys.pop();
        assert_ne!(collect(&keys, UNLIMITED).fingerprint, before);
    }

    #[test]
    fn each_limit_is_enforced() {
        let keys: Vec<Vec<u8>> = (0..100_u32).map(|i| i.to_be_bytes().to_vec()).collect();
        for limits in [
            Limits {
                keys: 10,
                ..UNLIMITED
            },
            Limits {
                key_bytes: 10 * (4 + 8),
                ..UNLIMITED
            },
            Limits {
                record_bytes: 1000,
                ..UNLIMITED
            },
        ] {
            assert_eq!(collect(&keys, limits).len(), 10, "{limits:?}");
        }
    }
}
