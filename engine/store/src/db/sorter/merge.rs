//! Merges sorted runs.

use std::cmp::Ordering;
use std::collections::binary_heap::{BinaryHeap, PeekMut};
use std::ops::Range;

use bytes::{Buf, Bytes};

use crate::codec::Decoder;
use crate::lsm::sstable::frame::unframe;
use crate::{Error, Reader, Result, Storage};

/// Reads the blocks of a scratch file.
pub(super) struct BlockReader<F> {
    pub reader: F,
    pub id: u64,
}

impl<F: Reader> BlockReader<F> {
    async fn read(&self, start: u64, end: u64) -> Result<Bytes> {
        let len = (end - start) as u32;
        let stored = match self.reader.read_now(start, len) {
            Some(read) => read?,
            None => self.reader.read_at(start, len).await?,
        };
        let block = unframe(&stored, self.id, start);
        block.map_err(|error| Error::corrupt("reading a temporary file", error.0))
    }
}

/// An iterator over a sorter's records in key order.
pub struct SortedRecords<'a, S: Storage> {
    reader: Option<BlockReader<S::Reader>>,
    cursors: BinaryHeap<Box<RunReader<'a>>>,
    /// Whether the record at the top of the heap has been consumed.
    is_consumed: bool,
}

/// A cursor over a non-empty run. The order is reversed, so that the max-heap yields the smallest key.
struct RunReader<'a> {
    run: usize,
    /// The unread part of the current block, and the offsets of the remaining blocks.
    block: Bytes,
    offsets: &'a [u64],
    /// The positions of the current record's key and value in `block`.
    key: Range<usize>,
    value: Range<usize>,
}

impl RunReader<'_> {
    fn key(&self) -> &[u8] {
        &self.block[self.key.clone()]
    }

    /// Advances to the next record in the block. Returns `false` at the end of the block.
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

    /// Loads the next block and moves to its first record. Returns `false` at the end of the run.
    async fn refill(&mut self, reader: Option<&BlockReader<impl Reader>>) -> Result<bool> {
        if let (Some(reader), &[start, end, ..]) = (reader, self.offsets) {
            (self.block, self.offsets) = (reader.read(start, end).await?, &self.offsets[1..]);
        }
        Ok(self.advance())
    }
}

impl Ord for RunReader<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        (other.key(), other.run).cmp(&(self.key(), self.run))
    }
}

impl PartialOrd for RunReader<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for RunReader<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.run == other.run
    }
}

impl Eq for RunReader<'_> {}

impl<'a, S: Storage> SortedRecords<'a, S> {
    /// Starts a merge of `runs`, each given as an in-memory block or as the offsets of its blocks in the file.
    pub(super) async fn new(
        reader: Option<BlockReader<S::Reader>>,
        runs: Vec<(Bytes, &'a [u64])>,
    ) -> Result<Self> {
        let mut cursors = BinaryHeap::new();
        for (run, (block, offsets)) in runs.into_iter().enumerate() {
            let mut cursor = Box::new(RunReader {
                run,
                block,
                offsets,
                key: 0..0,
                value: 0..0,
            });
            if cursor.refill(reader.as_ref()).await? {
                cursors.push(cursor);
            }
        }
        Ok(SortedRecords {
            reader,
            cursors,
            is_consumed: false,
        })
    }

    /// Returns the next key and value without advancing. See [`Self::consume`].
    ///
    /// # Errors
    /// Fails on a storage error.
    #[inline]
    pub async fn peek(&mut self) -> Result<Option<(&[u8], &[u8])>> {
        if std::mem::take(&mut self.is_consumed)
            && let Some(mut cursor) = self.cursors.peek_mut()
            && !cursor.advance()
            && !Box::pin(cursor.refill(self.reader.as_ref())).await?
        {
            PeekMut::pop(cursor);
        }
        let cursor = self.cursors.peek();
        Ok(cursor.map(|cursor| (cursor.key(), &cursor.block[cursor.value.clone()])))
    }

    /// Advances past the record that [`Self::peek`] returned.
    pub fn consume(&mut self) {
        self.is_consumed = true;
    }
}
