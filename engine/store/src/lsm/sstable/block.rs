//! The entry block format, shared by data blocks and both index levels.
//!
//! ```text
//! block = entries | restart offset u32 (each) | number of restarts u32
//! entry = shared varint | unshared varint | flags u8 | seq varint | [deadline_ms varint]
//!         | value length varint | key suffix | value
//!   shared    bytes that the key has in common with the key before it; 0 at a restart
//!   unshared  length of the key suffix, the rest of the key
//!   flags     bits 0-1: kind (0 delete, 1 put, 2 separated value); bits 2-5: the value's type; bit 7: a deadline
//!             follows; bit 6 is 0
//! ```
//!
//! Entries are sorted by key ascending, then sequence number descending. Every sixteenth entry of a data block is a restart
//! point, which stores its full key, so a lookup binary-searches the restart points and scans at most one interval. An
//! empty block has no restart points. Invalid input causes neither a panic nor an allocation proportional to a length that
//! it claims.

use std::cmp::Ordering;
use std::ops::Range;

use bytes::Bytes;

use super::FormatError;
use crate::codec::{Decoder, put_varint};
use crate::prefetch::prefetch_all;
use crate::record::{Kind, MAX_KEY_BYTES, MAX_SEQ, Record};

/// The maximum size of an entry header: four varints of up to ten bytes, one of three bytes, and the flags.
pub(crate) const MAX_ENTRY_HEADER_BYTES: usize = 48;

const KIND_MASK: u8 = 0b11_1111;
const HAS_DEADLINE: u8 = 0x80;

const OUT_OF_BOUNDS: FormatError = FormatError("entry extends past its block");

/// The target size of a block.
#[derive(Clone, Copy)]
pub(crate) struct BlockSize {
    pub(crate) bytes: usize,
    /// The entry count from which a block's target size is halved.
    pub(crate) halve_at_entries: Option<usize>,
}

impl BlockSize {
    #[inline]
    pub(crate) fn target(self, block: &BlockBuilder) -> usize {
        match self.halve_at_entries {
            Some(entries) if block.entries() >= entries => self.bytes / 2,
            _ => self.bytes,
        }
    }
}

/// Builds successive blocks, reusing its buffers.
pub(crate) struct BlockBuilder {
    bytes: Vec<u8>,
    restarts: Vec<u32>,
    interval: u32,
    since_restart: u32,
    last_key: Vec<u8>,
}

impl BlockBuilder {
    pub(crate) fn new(restart_interval: u32) -> Self {
        Self {
            bytes: Vec::new(),
            restarts: Vec::new(),
            interval: restart_interval,
            since_restart: restart_interval,
            last_key: Vec::new(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.restarts.is_empty()
    }

    fn entries(&self) -> usize {
        (self.restarts.len() * self.interval as usize)
            - (self.interval - self.since_restart) as usize
    }

    /// Returns the size that the block would have if it were finished now.
    pub(crate) fn len(&self) -> usize {
        self.bytes.len() + 4 * self.restarts.len() + 4
    }

    /// Returns the last key added, which is from the previous block if this one is empty.
    pub(crate) fn last_key(&self) -> &[u8] {
        &self.last_key
    }

    /// Appends an entry whose key shares its first `common` bytes with [`Self::last_key`]. The caller is responsible for
    /// key order and size limits.
    pub(crate) fn push(&mut self, record: &Record<'_>, common: usize) {
        let shared = if self.since_restart == self.interval {
            self.restarts.push(self.bytes.len() as u32);
            self.since_restart = 0;
            0
        } else {
            common
        };
        self.since_restart += 1;
        let suffix = &record.key[shared..];
        let out = &mut self.bytes;
        out.reserve(MAX_ENTRY_HEADER_BYTES + suffix.len() + record.value.len());
        put_varint(out, shared as u64);
        put_varint(out, suffix.len() as u64);
        let has_deadline = record.deadline_ms != 0;
        out.push(record.kind.to_u8() | if has_deadline { HAS_DEADLINE } else { 0 });
        put_varint(out, record.seq);
        if has_deadline {
            put_varint(out, record.deadline_ms);
        }
        put_varint(out, record.value.len() as u64);
        out.extend_from_slice(suffix);
        out.extend_from_slice(record.value);
        self.last_key.truncate(common);
        self.last_key.extend_from_slice(&record.key[common..]);
    }

    /// Finishes the block and returns its bytes. Call [`Self::clear`] to start the next one.
    pub(crate) fn finish(&mut self) -> &mut Vec<u8> {
        for restart in &self.restarts {
            self.bytes.extend_from_slice(&restart.to_le_bytes());
        }
        let count = self.restarts.len() as u32;
        self.bytes.extend_from_slice(&count.to_le_bytes());
        &mut self.bytes
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.restarts.clear();
        self.since_restart = self.interval;
    }
}

/// Returns the length of the common prefix of two keys.
#[inline]
pub(crate) fn common_prefix(a: &[u8], b: &[u8]) -> usize {
    let mut common = 0;
    for (x, y) in a.chunks_exact(8).zip(b.chunks_exact(8)) {
        let x = u64::from_le_bytes(x.try_into().expect("chunks of eight"));
        let y = u64::from_le_bytes(y.try_into().expect("chunks of eight"));
        if x != y {
            return common + ((x ^ y).trailing_zeros() / 8) as usize;
        }
        common += 8;
    }
    let rest = a[common..].iter().zip(&b[common..]);
    common + rest.take_while(|(x, y)| x == y).count()
}

/// Decodes the varint at offset `at`, and advances `at` past it. Varints of up to eight bytes are decoded from one word
/// without a loop: sequence numbers take three to five bytes, and a search decodes one per entry.
#[inline(always)]
fn varint_at(bytes: &[u8], at: &mut usize) -> Option<u64> {
    let rest = bytes.get(*at..)?;
    let first = *rest.first()?;
    if first < 0x80 {
        *at += 1;
        return Some(u64::from(first));
    }
    let Some(word) = rest.first_chunk::<8>() else {
        return long_varint_at(rest, at);
    };
    let word = u64::from_le_bytes(*word);
    let terminators = !word & 0x8080_8080_8080_8080;
    if terminators == 0 {
        return long_varint_at(rest, at);
    }
    *at += (terminators.trailing_zeros() / 8 + 1) as usize;
    // Mask off the bytes after the terminator, then compact the gaps of one, two and four bits.
    let word = word & (terminators ^ (terminators - 1)) & 0x7f7f_7f7f_7f7f_7f7f;
    let word = (word & 0x007f_007f_007f_007f) | ((word & 0x7f00_7f00_7f00_7f00) >> 1);
    let word = (word & 0x0000_3fff_0000_3fff) | ((word & 0x3fff_0000_3fff_0000) >> 2);
    Some((word & 0x0fff_ffff) | ((word & 0x0fff_ffff_0000_0000) >> 4))
}

#[cold]
fn long_varint_at(rest: &[u8], at: &mut usize) -> Option<u64> {
    let mut decoder = Decoder::new(rest);
    let value = decoder.varint()?;
    *at += rest.len() - decoder.rest().len();
    Some(value)
}

/// One entry of a block, its key still prefix-compressed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    pub(crate) shared: usize,
    suffix_start: usize,
    suffix_end: usize,
    pub(crate) kind: Kind,
    pub(crate) seq: u64,
    pub(crate) deadline_ms: u64,
    value_end: usize,
}

impl Entry {
    pub(crate) fn suffix(&self) -> Range<usize> {
        self.suffix_start..self.suffix_end
    }

    pub(crate) fn value(&self) -> Range<usize> {
        self.suffix_end..self.value_end
    }

    /// Returns the offset of the next entry.
    pub(crate) fn next_offset(&self) -> usize {
        self.value_end
    }

    pub(crate) fn key_len(&self) -> usize {
        self.shared + (self.suffix_end - self.suffix_start)
    }
}

/// The entry found by [`Block::search`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hit {
    pub(crate) entry: Entry,
    /// Whether the entry's key is the key searched for.
    pub(crate) same_key: bool,
}

/// Larger blocks are not prefetched: they consist mostly of one value, which a search skips.
const MAX_PREFETCHED_BYTES: usize = 8 << 10;

/// A verified, decompressed block: its bytes, and the offset at which its restart array starts.
#[derive(Clone, Debug)]
pub(crate) struct Block {
    bytes: Bytes,
    entries_end: usize,
}

impl Block {
    pub(crate) fn new(bytes: Bytes) -> Result<Self, FormatError> {
        let (rest, count) = bytes
            .split_last_chunk::<4>()
            .ok_or(FormatError("block has no restart count"))?;
        let count = u32::from_le_bytes(*count) as usize;
        let entries_end = count
            .checked_mul(4)
            .and_then(|restarts| rest.len().checked_sub(restarts))
            .ok_or(FormatError("block too short for its restart array"))?;
        if (count == 0) != (entries_end == 0) {
            return Err(FormatError("restart count does not match the entries"));
        }
        Ok(Self { bytes, entries_end })
    }

    pub(crate) fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Prefetches the block before a search. Each entry's offset depends on the previous entry, so the search would
    /// otherwise stall on one cache line after another.
    pub(crate) fn prefetch(&self) {
        if self.bytes.len() <= MAX_PREFETCHED_BYTES {
            prefetch_all(&self.bytes);
        }
    }

    /// Copies the block into an unshared buffer.
    pub(crate) fn deep_copy(&self) -> Self {
        Self {
            bytes: Bytes::copy_from_slice(&self.bytes),
            entries_end: self.entries_end,
        }
    }

    pub(crate) fn restart_count(&self) -> usize {
        (self.bytes.len() - 4 - self.entries_end) / 4
    }

    pub(crate) fn entries_end(&self) -> usize {
        self.entries_end
    }

    /// Returns the offset of the entry at restart point `index`.
    #[inline]
    pub(crate) fn restart(&self, index: usize) -> Result<usize, FormatError> {
        let at = self.entries_end + 4 * index;
        let offset = self.bytes[at..].first_chunk::<4>().ok_or(OUT_OF_BOUNDS)?;
        let offset = u32::from_le_bytes(*offset) as usize;
        if offset >= self.entries_end {
            return Err(FormatError("restart point out of bounds"));
        }
        Ok(offset)
    }

    /// Decodes the entry at offset `at`. Checks that its ranges lie within the block and that its key is not too long, but
    /// not that the shared prefix exists.
    #[inline(always)]
    pub(crate) fn entry(&self, at: usize) -> Result<Entry, FormatError> {
        self.try_entry(at).ok_or(OUT_OF_BOUNDS)
    }

    #[inline(always)]
    fn try_entry(&self, mut at: usize) -> Option<Entry> {
        let entries = self.bytes.get(..self.entries_end)?;
        let shared = usize::try_from(varint_at(entries, &mut at)?).ok()?;
        let unshared = usize::try_from(varint_at(entries, &mut at)?).ok()?;
        let flags = *entries.get(at)?;
        at += 1;
        let seq = varint_at(entries, &mut at)?;
        let deadline_ms = match flags & HAS_DEADLINE {
            0 => 0,
            _ => varint_at(entries, &mut at)?,
        };
        let value_len = usize::try_from(varint_at(entries, &mut at)?).ok()?;
        let kind = Kind::from_u8(flags & KIND_MASK)?;
        let well_formed = flags & !(KIND_MASK | HAS_DEADLINE) == 0
            && seq <= MAX_SEQ
            && shared <= MAX_KEY_BYTES
            && unshared <= MAX_KEY_BYTES - shared;
        if !well_formed {
            return None;
        }
        let suffix_end = at.checked_add(unshared)?;
        let value_end = suffix_end.checked_add(value_len)?;
        (value_end <= self.entries_end).then_some(Entry {
            shared,
            suffix_start: at,
            suffix_end,
            kind,
            seq,
            deadline_ms,
            value_end,
        })
    }

    /// Returns the last restart point before (`key`, `seq`), or the first if there is none. The block must not be empty.
    pub(crate) fn restart_before(&self, key: &[u8], seq: u64) -> Result<usize, FormatError> {
        let (mut low, mut high) = (0, self.restart_count());
        // Invariant: restart points below `low` precede the target, and those from `high` on do not.
        while low < high {
            let middle = low + (high - low) / 2;
            let entry = self.entry(self.restart(middle)?)?;
            let order = self.bytes[entry.suffix()].cmp(key);
            if order.then(seq.cmp(&entry.seq)) == Ordering::Less {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low.saturating_sub(1))
    }

    /// Finds the first entry at or after (`key`, `seq`): the newest version of `key` up to `seq`, or else its successor.
    /// Compares the prefix-compressed keys in place, without copying.
    pub(crate) fn search(&self, key: &[u8], seq: u64) -> Result<Option<Hit>, FormatError> {
        if self.entries_end == 0 {
            return Ok(None);
        }
        let mut at = self.restart(self.restart_before(key, seq)?)?;
        let mut key_len = 0;
        // The length of the prefix that `key` shares with the previous entry, which precedes the target.
        let mut matched = 0;
        while at < self.entries_end {
            let entry = self.entry(at)?;
            if entry.shared > key_len {
                return Err(FormatError("invalid shared key length"));
            }
            // An entry that shares more than `matched` bytes has the same mismatch, so it also precedes the target.
            if entry.shared <= matched {
                let suffix = &self.bytes[entry.suffix()];
                let wanted = &key[entry.shared..];
                let common = common_prefix(suffix, wanted);
                let order = suffix[common..].first().cmp(&wanted[common..].first());
                if order.then(seq.cmp(&entry.seq)) != Ordering::Less {
                    let same_key = order == Ordering::Equal;
                    return Ok(Some(Hit { entry, same_key }));
                }
                matched = entry.shared + common;
            }
            key_len = entry.key_len();
            at = entry.next_offset();
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn build_block(records: &[(Vec<u8>, u64)], interval: u32) -> Block {
        let mut builder = BlockBuilder::new(interval);
        for (key, seq) in records {
            let common = common_prefix(builder.last_key(), key);
            let mut record = Record::put(key, *seq, &key[..key.len().min(2)]);
            record.deadline_ms = seq % 3;
            builder.push(&record, common);
        }
        Block::new(std::mem::take(builder.finish()).into()).unwrap()
    }

    #[test]
    fn common_prefix_length_is_exact() {
        let a: Vec<u8> = (0..40).collect();
        for len in 0..40 {
            let mut b = a.clone();
            b[len] ^= 0x80;
            assert_eq!(common_prefix(&a, &b), len);
            assert_eq!(common_prefix(&a[..len], &a), len);
        }
    }

    #[test]
    fn varint_decoding_matches_the_encoder() {
        for shift in 0..64 {
            for value in [1u64 << shift, (1 << shift) - 1, u64::MAX >> shift] {
                for padding in [0, 1, 20] {
                    let mut bytes = Vec::new();
                    put_varint(&mut bytes, value);
                    let len = bytes.len();
                    assert_eq!(varint_at(&bytes[..len - 1], &mut 0), None);
                    bytes.resize(len + padding, 0xff);
                    let mut at = 0;
                    assert_eq!(varint_at(&bytes, &mut at), Some(value));
                    assert_eq!(at, len);
                }
            }
        }
        assert_eq!(varint_at(&[0xff; 20], &mut 0), None);
        assert_eq!(varint_at(&[], &mut 1), None);
    }

    #[test]
    fn searching_an_empty_block_finds_nothing() {
        let block = build_block(&[], 16);
        assert!(block.search(b"a", 1).unwrap().is_none());
    }

    proptest! {
        #[test]
        fn search_matches_a_sorted_list(
            keys in prop::collection::btree_set(
                (prop::collection::vec(0u8..3, 0..6), (0u64..20).prop_map(std::cmp::Reverse)), 1..80),
            interval in 1u32..20,
            target in prop::collection::vec(0u8..4, 0..6),
            seq in 0u64..22,
        ) {
            let sorted: Vec<_> = keys.into_iter().map(|(key, seq)| (key, seq.0)).collect();
            let block = build_block(&sorted, interval);
            let wanted = (&target, std::cmp::Reverse(seq));
            let expected = sorted.iter().find(|(k, s)| (k, std::cmp::Reverse(*s)) >= wanted);
            let hit = block.search(&target, seq).unwrap();
            prop_assert_eq!(hit.is_some(), expected.is_some());
            if let (Some(hit), Some((key, seq))) = (hit, expected) {
                prop_assert_eq!(hit.entry.seq, *seq);
                prop_assert_eq!(hit.same_key, *key == target);
                prop_assert_eq!(hit.entry.deadline_ms, seq % 3);
                prop_assert_eq!(&block.bytes()[hit.entry.value()], &key[..key.len().min(2)]);
            }
        }

        #[test]
        fn arbitrary_bytes_are_rejected_or_searched_without_panic(
            mut bytes in prop::collection::vec(any::<u8>(), 0..200),
            restarts in 0u32..6,
            key in prop::collection::vec(any::<u8>(), 0..4),
        ) {
            bytes.extend_from_slice(&restarts.to_le_bytes());
            if let Ok(block) = Block::new(bytes.into()) {
                let _ = block.search(&key, 3);
            }
        }
    }
}
