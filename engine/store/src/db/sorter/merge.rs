//! Merges sorted runs.

use std::cmp::Ordering;
use std::collections::binary_heap::{BinaryHeap, PeekMut};
use std::ops::Range;

use bytes::{Buf, Bytes};

use crate::codec::Decoder;
use crate::crc32;
use crate::storage::{Reader, Storage};
use crate::{Error, Result};

/// One pass over the sorted records.
pub struct Sorted<'a, S: Storage> {
    reader: Option<S::Reader>,
    heads: BinaryHeap<Box<Head<'a>>>,
    /// Whether the first of the heads has been returned.
    is_taken: bool,
}

/// A run that has records left. The one with the next record is the greatest.
struct Head<'a> {
    run: usize,
    /// The rest of its current block, and the offsets of the others.
    block: Bytes,
    offsets: &'a [u64],
    /// Where the key and the value of the block's first record are.
    key: Range<usize>,
    value: Range<usize>,
}

impl Head<'_> {
    fn key(&self) -> &[u8] {
        &self.block[self.key.clone()]
    }

    /// Moves to the next record of the block. False if there is none.
    fn advance(&mut self) -> bool {
        self.block.advance(self.value.end);
        let mut decoder = Decoder::new(&self.block);
        let mut field = || {
            let len = decoder.bytes().map_or(0, <[u8]>::len);
            let end = self.block.len() - decoder.rest().len();
            end - len..end
        };
        (self.key, self.value) = (field(), field());
        !self.block.is_empty()
    }

    /// Moves to the first record of the next block. False if there is none.
    async fn refill(&mut self, reader: Option<&impl Reader>) -> Result<bool> {
        if let (Some(reader), &[start, end, ..]) = (reader, self.offsets) {
            let len = (end - start) as u32;
            let mut block = match reader.read_now(start, len) {
                Some(read) => read?,
                None => reader.read_at(start, len).await?,
            };
            if block.split_off(block.len() - size_of::<u32>()).get_u32_le() != crc32::hash(&block) {
                return Err(Error::corrupt(
                    "reading a temporary file",
                    "checksum mismatch",
                ));
            }
            (self.block, self.offsets) = (block, &self.offsets[1..]);
        }
        Ok(self.advance())
    }
}

impl Ord for Head<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        (other.key(), other.run).cmp(&(self.key(), self.run))
    }
}

impl PartialOrd for Head<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Head<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.run == other.run
    }
}

impl Eq for Head<'_> {}

impl<'a, S: Storage> Sorted<'a, S> {
    /// Each run is a block in memory, or the offsets of its blocks in a file.
    pub(super) async fn new(
        reader: Option<S::Reader>,
        runs: Vec<(Bytes, &'a [u64])>,
    ) -> Result<Self> {
        let mut heads = BinaryHeap::new();
        for (run, (block, offsets)) in runs.into_iter().enumerate() {
            let mut head = Box::new(Head {
                run,
                block,
                offsets,
                key: 0..0,
                value: 0..0,
            });
            if head.refill(reader.as_ref()).await? {
                heads.push(head);
            }
        }
        Ok(Sorted {
            reader,
            heads,
            is_taken: false,
        })
    }

    /// The next key and value, which stay the next until [`Self::consume`] is called.
    ///
    /// # Errors
    /// Those of storage.
    #[inline]
    pub async fn peek(&mut self) -> Result<Option<(&[u8], &[u8])>> {
        if std::mem::take(&mut self.is_taken)
            && let Some(mut head) = self.heads.peek_mut()
            && !head.advance()
            && !Box::pin(head.refill(self.reader.as_ref())).await?
        {
            PeekMut::pop(head);
        }
        Ok(self
            .heads
            .peek()
            .map(|head| (head.key(), &head.block[head.value.clone()])))
    }

    /// Passes the record that [`Self::peek`] has returned.
    pub fn consume(&mut self) {
        self.is_taken = true;
    }
}
