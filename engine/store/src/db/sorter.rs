//! An external merge sort, for more records than fit in memory.
//!
//! ```text
//! scratch file = block*
//! block        = (key bytes · value bytes)* · crc u32
//! ```
//!
//! The file has the name of a table that no manifest lists, so it is removed after a crash.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

use bytes::{Buf, Bytes};

use super::Context;
use crate::codec::{Decoder, put_bytes, put_varint};
use crate::runtime::{Runtime, Work};
use crate::storage::{Durability, Object, Reader, Storage, Writer};
use crate::{Error, Result};

/// Sorts records by key. Those with equal keys keep their order.
pub struct Sorter<S: Storage, R: Runtime> {
    context: Arc<Context<S, R>>,
    run_bytes: usize,
    /// The records of the next run, and for each the first bytes of its key and its offset.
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
    /// For each run, the rest of its current block and the offsets of the others.
    runs: Vec<(Bytes, &'a [u64])>,
    heads: BinaryHeap<Reverse<Head>>,
}

/// The next record of a run. The order of the fields is that of the merge.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Head {
    prefix: u64,
    key: Bytes,
    run: usize,
    value: Bytes,
}

/// The key, the value and the length of the first record.
fn split(records: &[u8]) -> Option<(&[u8], &[u8], usize)> {
    let mut decoder = Decoder::new(records);
    Some((
        decoder.bytes()?,
        decoder.bytes()?,
        records.len() - decoder.rest().len(),
    ))
}

fn prefix_of(key: &[u8]) -> u64 {
    let (mut prefix, len) = ([0; 8], key.len().min(8));
    prefix[..len].copy_from_slice(&key[..len]);
    u64::from_be_bytes(prefix)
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

    /// Adds a record whose key consists of these parts. Call [`Self::spill_if_full`] from time to time.
    pub fn push(&mut self, key: &[&[u8]], value: &[u8]) {
        let offset = self.records.len();
        put_varint(
            &mut self.records,
            key.iter().map(|part| part.len() as u64).sum(),
        );
        let key_start = self.records.len();
        key.iter()
            .for_each(|part| self.records.extend_from_slice(part));
        self.index
            .push((prefix_of(&self.records[key_start..]), offset));
        put_bytes(&mut self.records, value);
    }

    fn block_bytes(&self) -> usize {
        self.run_bytes / 256
    }

    /// Writes the records in memory as a run, if they are many.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn spill_if_full(&mut self) -> Result<()> {
        // The merge holds a block of each run.
        let max_bytes = self.run_bytes.max(self.runs.len() * self.block_bytes());
        match self.records.len() + size_of_val(&self.index[..]) > max_bytes {
            true => self.spill().await,
            false => Ok(()),
        }
    }

    fn sort(&mut self) {
        let key = |offset: usize| (Decoder::new(&self.records[offset..]).bytes(), offset);
        self.index.sort_unstable_by(|one, other| {
            one.0
                .cmp(&other.0)
                .then_with(|| key(one.1).cmp(&key(other.1)))
        });
    }

    /// Takes the records at the front of `index`, until they have `bytes`.
    fn block(records: &[u8], index: &mut &[(u64, usize)], bytes: usize) -> Vec<u8> {
        let mut block = Vec::new();
        while block.len() <= bytes
            && let Some(&(_, offset)) = index.split_off_first()
        {
            let (.., len) = split(&records[offset..]).expect("it was pushed");
            block.extend_from_slice(&records[offset..offset + len]);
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
        let mut sorted = Sorted {
            reader: None,
            runs: Vec::new(),
            heads: BinaryHeap::new(),
        };
        if let Some(object) = self.file.as_ref().map(|(object, _)| object.clone()) {
            self.spill().await?;
            (self.records, self.index) = Default::default();
            sorted.reader = Some(self.context.storage().open(object).await?);
            sorted
                .runs
                .extend(self.runs.iter().map(|offsets| (Bytes::new(), &offsets[..])));
        } else {
            self.sort();
            sorted.runs.push((
                Self::block(&self.records, &mut &self.index[..], usize::MAX).into(),
                &[],
            ));
        }
        for run in 0..sorted.runs.len() {
            sorted.advance(run).await?;
        }
        Ok(sorted)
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
    /// The key that comes next.
    pub fn peek(&self) -> Option<&Bytes> {
        self.heads.peek().map(|Reverse(head)| &head.key)
    }

    /// The next key and value.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn next(&mut self) -> Result<Option<(Bytes, Bytes)>> {
        let Some(Reverse(head)) = self.heads.pop() else {
            return Ok(None);
        };
        self.advance(head.run).await?;
        Ok(Some((head.key, head.value)))
    }

    async fn advance(&mut self, run: usize) -> Result<()> {
        let (block, offsets) = &mut self.runs[run];
        if block.is_empty()
            && let (Some(reader), &[start, end, ..]) = (&self.reader, *offsets)
        {
            let len = (end - start) as u32;
            *block = match reader.read_now(start, len) {
                Some(read) => read?,
                None => Box::pin(reader.read_at(start, len)).await?,
            };
            *offsets = &offsets[1..];
            if block.split_off(block.len() - size_of::<u32>()).get_u32_le()
                != crc32fast::hash(block)
            {
                return Err(Error::corrupt(
                    "reading a temporary file",
                    "checksum mismatch",
                ));
            }
        }
        if let Some((key, value, len)) = split(block) {
            let head = Head {
                prefix: prefix_of(key),
                key: block.slice_ref(key),
                run,
                value: block.slice_ref(value),
            };
            self.heads.push(Reverse(head));
            block.advance(len);
        }
        Ok(())
    }
}
