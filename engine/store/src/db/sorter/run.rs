//! A run of records in memory.

use std::iter;

use crate::codec::{Decoder, put_varint};
use crate::prefetch::prefetch_all;
use crate::sorted::sort_unstable;

#[derive(Default)]
pub(super) struct Run {
    records: Vec<u8>,
    /// For each record, an 8-byte sort prefix of its key, and its offset in `records`.
    index: Vec<(u64, usize)>,
}

impl Run {
    #[inline]
    pub fn push(&mut self, key: &[&[u8]], value: &[&[u8]]) {
        self.index.push((0, self.records.len()));
        for parts in [key, value] {
            let len = parts.iter().map(|part| part.len() as u64).sum();
            put_varint(&mut self.records, len);
            for part in parts {
                self.records.extend_from_slice(part);
            }
        }
    }

    #[inline]
    pub fn bytes(&self) -> usize {
        self.records.len() + size_of_val(&self.index[..])
    }

    pub fn clear(&mut self) {
        self.records.clear();
        self.index.clear();
    }

    /// Sorts the records, and returns them in blocks of just over `bytes`.
    pub fn sorted_blocks(&mut self, bytes: usize) -> impl Iterator<Item = Vec<u8>> {
        sort(&self.records, &mut self.index, 0);
        let (records, mut rest) = (&self.records, &self.index[..]);
        iter::from_fn(move || (!rest.is_empty()).then(|| take_block(records, &mut rest, bytes)))
    }
}

/// Builds a block of just over `bytes` from the records at the front of `index`, and advances `index`.
fn take_block(records: &[u8], index: &mut &[(u64, usize)], bytes: usize) -> Vec<u8> {
    let mut block = Vec::with_capacity(records.len().min(bytes) + 256);
    while block.len() <= bytes
        && let Some(&(_, offset)) = index.split_off_first()
    {
        if let Some(&(_, ahead)) = index.get(8) {
            prefetch_all(&records[ahead..records.len().min(ahead + 192)]);
        }
        let mut decoder = Decoder::new(&records[offset..]);
        let _record = (decoder.bytes(), decoder.bytes());
        block.extend_from_slice(&records[offset..records.len() - decoder.rest().len()]);
    }
    block
}

fn prefix_of(key: &[u8]) -> u64 {
    let (mut prefix, len) = ([0; 8], key.len().min(8));
    prefix[..len].copy_from_slice(&key[..len]);
    u64::from_be_bytes(prefix)
}

/// Sorts records whose keys share their first `depth` bytes, eight bytes at a time. Comparing whole keys would cause a CPU
/// cache miss per comparison.
fn sort(records: &[u8], index: &mut [(u64, usize)], depth: usize) {
    let key = |offset: usize| Decoder::new(&records[offset..]).bytes().unwrap_or_default();
    if index.len() < 8 || depth > 64 {
        return sort_unstable(index, |&(_, a), &(_, b)| (key(a), a).cmp(&(key(b), b)));
    }
    for (prefix, offset) in &mut *index {
        *prefix = prefix_of(key(*offset).get(depth..).unwrap_or_default());
    }
    sort_unstable(index, |(a, _), (b, _)| a.cmp(b));
    for group in index.chunk_by_mut(|one, other| one.0 == other.0) {
        sort(records, group, depth + 8);
    }
}
