//! An external merge sort, for more records than fit in memory.
//!
//! ```text
//! scratch file = block*
//! block        = (key bytes · value bytes)* · crc u32
//! ```
//!
//! The file has the name of a table that no manifest lists, so it is removed after a crash.

use std::collections::BinaryHeap;
use std::sync::Arc;

use bytes::{Buf, Bytes};

use super::Context;
use crate::codec::{Decoder, put_varint};
use crate::prefetch::prefetch_all;
use crate::runtime::{Runtime, Work};
use crate::storage::{Durability, Object, Reader, Storage, Writer};
use crate::{Error, Result};

/// Sorts records by key. Those with equal keys keep their order.
pub struct Sorter<S: Storage, R: Runtime> {
    context: Arc<Context<S, R>>,
    run_bytes: usize,
    /// The records of the next run, and for each a part of its key and its offset.
    records: Vec<u8>,
    index: Vec<(u64, usize)>,
    file: Option<(Object, S::Writer)>,
    written: u64,
    /// For each run in the file, the offsets at which its blocks begin, and its end.
    runs: Vec<Vec<u64>>,
}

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
    key: std::ops::Range<usize>,
    value: std::ops::Range<usize>,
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
            if block.split_off(block.len() - size_of::<u32>()).get_u32_le()
                != crc32fast::hash(&block)
            {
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
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (other.key(), other.run).cmp(&(self.key(), self.run))
    }
}

impl PartialOrd for Head<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Head<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.run == other.run
    }
}

impl Eq for Head<'_> {}

fn prefix_of(key: &[u8]) -> u64 {
    let (mut prefix, len) = ([0; 8], key.len().min(8));
    prefix[..len].copy_from_slice(&key[..len]);
    u64::from_be_bytes(prefix)
}

/// Sorts records whose keys share their first `depth` bytes, eight bytes at a time. Comparing whole keys would miss the
/// processor's cache at every step.
fn sort(records: &[u8], index: &mut [(u64, usize)], depth: usize) {
    let key = |offset: usize| Decoder::new(&records[offset..]).bytes().unwrap_or_default();
    if index.len() < 8 || depth > 64 {
        return index.sort_unstable_by_key(|&(_, offset)| (key(offset), offset));
    }
    for (prefix, offset) in &mut *index {
        *prefix = prefix_of(key(*offset).get(depth..).unwrap_or_default());
    }
    index.sort_unstable_by_key(|&(prefix, _)| prefix);
    for group in index.chunk_by_mut(|one, other| one.0 == other.0) {
        sort(records, group, depth + 8);
    }
}

impl<S: Storage, R: Runtime> Sorter<S, R> {
    /// A sorter that holds about `run_bytes` in memory. Beyond 256 runs, that grows with the square root of the data.
    pub fn new(context: Arc<Context<S, R>>, run_bytes: usize) -> Self {
        Self {
            context,
            run_bytes,
            records: Vec::new(),
            index: Vec::new(),
            file: None,
            written: 0,
            runs: Vec::new(),
        }
    }

    /// Adds a record whose key and value consist of these parts. Call [`Self::spill_if_full`] from time to time.
    pub fn push(&mut self, key: &[&[u8]], value: &[&[u8]]) {
        self.index.push((0, self.records.len()));
        for parts in [key, value] {
            put_varint(
                &mut self.records,
                parts.iter().map(|part| part.len() as u64).sum(),
            );
            parts
                .iter()
                .for_each(|part| self.records.extend_from_slice(part));
        }
    }

    fn block_bytes(&self) -> usize {
        self.run_bytes / 256
    }

    /// Writes the records in memory as a run, if they are many.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn spill_if_full(&mut self) -> Result<()> {
        match self.is_full() {
            true => self.spill().await,
            false => Ok(()),
        }
    }

    #[inline]
    pub fn is_full(&self) -> bool {
        // The merge holds a block of each run.
        let max_bytes = self.run_bytes.max(self.runs.len() * self.block_bytes());
        self.records.len() + size_of_val(&self.index[..]) > max_bytes
    }

    fn sort(&mut self) {
        sort(&self.records, &mut self.index, 0);
    }

    /// Takes the records at the front of `index`, until they have `bytes`.
    fn block(records: &[u8], index: &mut &[(u64, usize)], bytes: usize) -> Vec<u8> {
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

    async fn spill(&mut self) -> Result<()> {
        self.sort();
        let block_bytes = self.block_bytes();
        let (_, writer) = match &mut self.file {
            Some(file) => file,
            none => {
                let object = Object::Table(self.context.new_id());
                none.insert((object.clone(), self.context.storage().create(object).await?))
            }
        };
        let (mut offsets, mut left) = (vec![self.written], &self.index[..]);
        while !left.is_empty() {
            let block = Self::block(&self.records, &mut left, block_bytes);
            writer.append(&block)?;
            self.written = writer.append(&crc32fast::hash(&block).to_le_bytes())?;
            offsets.push(self.written);
            if left.is_empty() || offsets.len().is_multiple_of(32) {
                writer.settle(self.written, Durability::Written).await?;
            }
        }
        self.runs.push(offsets);
        self.records.clear();
        self.index.clear();
        Ok(())
    }

    /// Begins a pass over all records so far.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn sorted(&mut self) -> Result<Sorted<'_, S>> {
        let (mut reader, mut runs, mut heads) = (None, Vec::new(), BinaryHeap::new());
        if let Some(object) = self.file.as_ref().map(|(object, _)| object.clone()) {
            self.spill().await?;
            (self.records, self.index) = Default::default();
            reader = Some(self.context.storage().open(object).await?);
            runs.extend(self.runs.iter().map(|offsets| (Bytes::new(), &offsets[..])));
        } else {
            self.sort();
            runs.push((
                Self::block(&self.records, &mut &self.index[..], usize::MAX).into(),
                &[],
            ));
        }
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
}

impl<S: Storage, R: Runtime> Drop for Sorter<S, R> {
    fn drop(&mut self) {
        if let Some((object, _)) = self.file.take().filter(|_| !self.context.is_stopping()) {
            let context = Arc::clone(&self.context);
            self.context.spawn(
                Work::Upkeep,
                async move { context.discard(vec![object]).await },
            );
        }
    }
}

impl<S: Storage> Sorted<'_, S> {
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
            std::collections::binary_heap::PeekMut::pop(head);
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
