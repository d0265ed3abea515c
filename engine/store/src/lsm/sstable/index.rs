//! The index, which maps a key to its data block. It has two levels, so that only part of it must stay in memory.
//!
//! ```text
//! index block, top index block = a block as `block` describes it, with a restart at every eighth entry,
//!   whose entries are puts:
//!     key    a separator
//!     seq    the separator's sequence number
//!     value  a handle: offset varint | length varint (of a stored block, trailer included)
//! ```
//!
//! Index blocks have one entry per data block, and the top index block one entry per index block, in order. In record
//! order, a separator (key, seq) is at or after the last entry of its block and before the first entry of the next. If the
//! next block starts with a different key, the separator is shortened and its seq is 0. The first record at or after a
//! position is therefore in the block of the first separator at or after that position, so a get never reads two data
//! blocks.

use std::ops::Range;

use super::FormatError;
use super::block::{BlockBuilder, BlockSize, common_prefix};
use crate::codec::{Decoder, put_varint};
use crate::record::Record;

pub(crate) const INDEX_RESTART_INTERVAL: u32 = 8;

/// The location of a stored block in its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub(crate) struct BlockHandle {
    pub(crate) offset: u64,
    /// The length, including the trailer.
    pub(crate) len: u32,
}

impl BlockHandle {
    #[inline]
    pub(crate) fn new(offset: u64, len: u32) -> Self {
        Self { offset, len }
    }

    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        put_varint(out, self.offset);
        put_varint(out, u64::from(self.len));
    }

    /// Decodes a handle, and checks that the block lies in the file section `within`.
    pub(crate) fn decode(bytes: &[u8], within: &Range<u64>) -> Result<Self, FormatError> {
        let mut decoder = Decoder::new(bytes);
        let handle = (|| {
            let offset = decoder.varint()?;
            let len = u32::try_from(decoder.varint()?).ok()?;
            decoder.is_empty().then_some(Self { offset, len })
        })()
        .ok_or(FormatError("malformed block handle"))?;
        if handle.offset < within.start || handle.end() > within.end {
            return Err(FormatError("block handle out of bounds"));
        }
        Ok(handle)
    }

    pub(crate) fn end(self) -> u64 {
        self.offset.saturating_add(u64::from(self.len))
    }
}

/// Turns `key`, the last key of a block, into a short separator before `next`, the first key of the next block. Returns
/// whether the two keys are equal, in which case the separator needs the last entry's sequence number.
pub(crate) fn shorten_separator(key: &mut Vec<u8>, next: &[u8]) -> bool {
    let common = common_prefix(key, next);
    if common == next.len() {
        return true;
    }
    // The common prefix plus one byte of `next` is greater than `key`, and less than `next` if `next` is longer.
    if next.len() > common + 1 && key.len() > common + 1 {
        key.truncate(common);
        key.extend_from_slice(&next[common..=common]);
    }
    false
}

/// Builds the index blocks from the data blocks' separators.
pub(crate) struct IndexBuilder {
    size: BlockSize,
    current: IndexBlockBuilder,
    last_seq: u64,
    finished: Vec<IndexBlock>,
    finished_bytes: usize,
}

/// A finished index block, with its separator for the top index.
pub(crate) struct IndexBlock {
    pub(crate) separator: Vec<u8>,
    pub(crate) seq: u64,
    pub(crate) bytes: Vec<u8>,
}

impl IndexBuilder {
    pub(crate) fn new(size: BlockSize) -> Self {
        Self {
            size,
            current: IndexBlockBuilder::new(),
            last_seq: 0,
            finished: Vec::new(),
            finished_bytes: 0,
        }
    }

    pub(crate) fn add(&mut self, separator: &[u8], seq: u64, handle: BlockHandle) {
        self.current.add(separator, seq, handle);
        self.last_seq = seq;
        if self.current.block.len() >= self.size.target(&self.current.block) {
            self.finish_block();
        }
    }

    /// Returns the uncompressed size of the index blocks so far.
    pub(crate) fn bytes(&self) -> usize {
        self.finished_bytes + self.current.block.len()
    }

    fn finish_block(&mut self) {
        let separator = self.current.block.last_key().to_vec();
        let bytes = self.current.finish().clone();
        self.current.block.clear();
        self.finished_bytes += bytes.len();
        self.finished.push(IndexBlock {
            separator,
            seq: self.last_seq,
            bytes,
        });
    }

    /// Returns all index blocks. The caller writes them, and builds the top index with an [`IndexBlockBuilder`].
    pub(crate) fn finish(mut self) -> Vec<IndexBlock> {
        if !self.current.block.is_empty() {
            self.finish_block();
        }
        self.finished
    }
}

/// Builds one block of either index level.
pub(crate) struct IndexBlockBuilder {
    block: BlockBuilder,
    scratch: Vec<u8>,
}

impl IndexBlockBuilder {
    pub(crate) fn new() -> Self {
        Self {
            block: BlockBuilder::new(INDEX_RESTART_INTERVAL),
            scratch: Vec::new(),
        }
    }

    pub(crate) fn add(&mut self, separator: &[u8], seq: u64, handle: BlockHandle) {
        self.scratch.clear();
        handle.encode(&mut self.scratch);
        let common = common_prefix(self.block.last_key(), separator);
        let entry = Record::put(separator, seq, &self.scratch);
        self.block.push(&entry, common);
    }

    pub(crate) fn finish(&mut self) -> &mut Vec<u8> {
        self.block.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn separators_are_short() {
        let mut key = b"user:1000:name".to_vec();
        assert!(!shorten_separator(&mut key, b"user:2000:age"));
        assert_eq!(key, b"user:2");
    }

    proptest! {
        #[test]
        fn a_separator_lies_between_its_neighbours(
            a in prop::collection::vec(0u8..4, 0..6),
            b in prop::collection::vec(0u8..4, 0..6),
        ) {
            let (last, next) = if a <= b { (a, b) } else { (b, a) };
            let mut separator = last.clone();
            let same = shorten_separator(&mut separator, &next);
            prop_assert_eq!(same, last == next);
            prop_assert!(last <= separator);
            prop_assert!(same || separator < next);
            prop_assert!(separator.len() <= last.len());
        }

        #[test]
        fn handles_round_trip(offset in 0u64..1 << 40, len in 0u32..) {
            let handle = BlockHandle { offset, len };
            let mut bytes = Vec::new();
            handle.encode(&mut bytes);
            prop_assert_eq!(BlockHandle::decode(&bytes, &(0..u64::MAX)), Ok(handle));
            prop_assert!(BlockHandle::decode(&bytes, &(0..handle.end() - 1)).is_err());
            bytes.pop();
            prop_assert!(BlockHandle::decode(&bytes, &(0..u64::MAX)).is_err());
        }
    }
}
