//! A tree whose first and last entries are stored in the header.
//!
//! ```text
//! descriptor = tree · length varint · head run · length varint · tail run
//! ```
//!
//! Most pushes and pops change only the header. A full end becomes a leaf of the tree, and a pop from an empty end refills
//! it from a leaf, so the tree changes only once per leaf.

use std::ops::Range;

use bytes::{Buf, Bytes};

use super::buffer::Buffer;
use super::overflow::{EntryCollector, NewPart};
use super::paging::relative_range;
use super::run::{Pair, Part, Run, Visitor};
use super::tree::{Tree, new_key, search};
use super::{Chunks, Corrupt, End};
use trilith_store::abort::Abort;
use trilith_store::codec::{Decoder, put_bytes};

/// The maximum number of entries in the head or tail. A pop at the back scans all of them.
const MAX_END_LEN: usize = 48;

/// The maximum size of the head or tail. Even with both full, the header stays below the store's threshold for key-value
/// separation.
fn max_end_bytes(buffer: &Buffer) -> usize {
    let eighths = if buffer.is_legacy() { 3 } else { 12 };
    buffer.limits().chunk_bytes / 8 * eighths
}

/// Encodes a value with a low overflow threshold, because every change rewrites the inline values of the head and tail.
fn new_value<'a>(buffer: &mut Buffer, value: &'a [u8]) -> NewPart<'a> {
    buffer.new_part(value, buffer.limits().chunk_bytes / 8, &[])
}

/// A sequence of entries: a head and a tail in the header, and a tree between them.
#[derive(Clone, Debug, Default)]
pub(super) struct Deque {
    head: Run,
    middle: Tree,
    tail: Run,
}

impl Deque {
    /// Decodes the descriptor that begins `remaining` bytes before the end of `header`.
    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    pub(super) fn decode(mut header: Bytes, remaining: usize) -> Result<Self, Corrupt> {
        let mut decoder = Decoder::new(&header[header.len() - remaining..]);
        let middle = Tree::decode(&mut decoder)?;
        let head = header.slice_ref(decoder.bytes().ok_or(Corrupt)?);
        let tail_len = decoder.bytes().ok_or(Corrupt)?.len();
        // Another slice would cost two atomic operations.
        header.advance(header.len() - decoder.rest().len() - tail_len);
        header.truncate(tail_len);
        Ok(Self {
            head: Run::decode(head)?,
            middle,
            tail: Run::decode(header)?,
        })
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        self.middle.encode(out);
        put_bytes(out, self.head.bytes());
        put_bytes(out, self.tail.bytes());
    }

    pub(super) fn len(&self) -> u64 {
        self.tail_rank() + self.tail.len() as u64
    }

    /// The combined size of the head and tail.
    pub(super) fn inline_bytes(&self) -> u64 {
        (self.head.size() + self.tail.size()) as u64
    }

    fn tail_rank(&self) -> u64 {
        self.head.len() as u64 + self.middle.len()
    }

    fn end(&mut self, end: End) -> &mut Run {
        match end {
            End::Front => &mut self.head,
            End::Back => &mut self.tail,
        }
    }

    /// Splits `ranks` into relative ranges within the head, the middle and the tail.
    fn split_ranks(&self, ranks: &Range<u64>) -> [Range<u64>; 3] {
        let head = self.head.len() as u64;
        [
            relative_range(ranks, 0, head),
            relative_range(ranks, head, self.middle.len()),
            relative_range(ranks, self.tail_rank(), self.tail.len() as u64),
        ]
    }

    /// Returns the number of keys below `key`, and whether `key` exists.
    pub(super) fn rank(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        key: &[u8],
    ) -> Result<(u64, bool), Abort> {
        let span = search(chunks, buffer, &self.tail, key)?;
        if span.index + span.len > 0 {
            return Ok((self.tail_rank() + span.index as u64, span.len == 1));
        }
        let span = search(chunks, buffer, &self.head, key)?;
        if span.index < self.head.len() {
            return Ok((span.index as u64, span.len == 1));
        }
        let (rank, exists) = self.middle.rank(chunks, buffer, key)?;
        Ok((self.head.len() as u64 + rank, exists))
    }

    /// Prefetches the tree paths to `keys`.
    pub(super) fn prefetch(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        keys: &[impl AsRef<[u8]>],
    ) -> Result<(), Abort> {
        self.middle.prefetch(chunks, buffer, keys)
    }

    /// Visits the entries at `ranks`, in order.
    pub(super) fn visit(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        ranks: Range<u64>,
        visitor: &mut Visitor<'_>,
    ) -> Result<(), Abort> {
        let [head, middle, tail] = self.split_ranks(&ranks);
        self.head.visit(head, visitor)?;
        self.middle.visit(chunks, buffer, middle, visitor)?;
        Ok(self.tail.visit(tail, visitor)?)
    }

    /// Returns the keys and values at `ranks`, without reading overflow chunks yet.
    pub(super) fn contents(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        ranks: Range<u64>,
    ) -> Result<EntryCollector, Abort> {
        let mut contents = EntryCollector::for_ranks(chunks, &ranks, self.len())?;
        self.visit(chunks, buffer, ranks, &mut |run, entry| {
            contents.push(run, entry)
        })?;
        Ok(contents)
    }

    /// Adds an entry at one end. Its key must sort beyond all others at that end, unless all keys are empty.
    pub(super) fn push(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        end: End,
        key: &[u8],
        value: &[u8],
    ) -> Result<(), Abort> {
        let (key, value) = (new_key(buffer, key), new_value(buffer, value));
        let (key, value) = (key.part(), value.part());
        self.ensure_capacity(chunks, buffer, end, key.size() + value.size())?;
        let run = self.end(end);
        *run = run.splice(run.end(end), &[(key, value)]);
        Ok(())
    }

    /// Removes the entry at one end and returns its value. Like a read and [`Self::remove_range`], but with a single
    /// search.
    pub(super) fn pop(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        end: End,
    ) -> Result<Bytes, Abort> {
        self.refill(chunks, buffer, end)?;
        let run = match (end, self.head.is_empty(), self.tail.is_empty()) {
            (End::Front, false, _) | (End::Back, _, true) => &mut self.head,
            _ => &mut self.tail,
        };
        pop(chunks, buffer, run, end)
    }

    /// Refills an empty end with a leaf from the tree.
    #[inline]
    fn refill(&mut self, chunks: &dyn Chunks, buffer: &mut Buffer, end: End) -> Result<(), Abort> {
        if self.end(end).is_empty() && !self.middle.is_empty() {
            *self.end(end) = self.middle.pop_leaf(chunks, buffer, end)?;
        }
        Ok(())
    }

    /// Moves an end into the tree unless it has capacity for `bytes` more.
    fn ensure_capacity(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        end: End,
        bytes: usize,
    ) -> Result<(), Abort> {
        let run = self.end(end);
        let has_capacity = run.len() < MAX_END_LEN && run.size() + bytes <= max_end_bytes(buffer);
        if run.is_empty() || has_capacity {
            return Ok(());
        }
        let leaf = std::mem::take(run);
        self.middle.push_leaf(chunks, buffer, end, leaf)
    }

    /// Inserts a keyless value before the entry at `rank`, or replaces that entry.
    pub(super) fn put(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        rank: u64,
        replaces: bool,
        value: &[u8],
    ) -> Result<(), Abort> {
        let value = new_value(buffer, value);
        let pair = (Part::EMPTY, value.part());
        let (end, index) = match rank.checked_sub(self.head.len() as u64) {
            None => (End::Front, rank),
            Some(rank) if rank < self.middle.len() => {
                return self.middle.put(chunks, buffer, rank, replaces, pair);
            }
            Some(rank) => (End::Back, rank - self.middle.len()),
        };
        let replaced = index..index + u64::from(replaces);
        splice(buffer, self.end(end), replaced, &[pair])?;
        self.ensure_capacity(chunks, buffer, end, 0)
    }

    pub(super) fn remove_range(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        ranks: Range<u64>,
    ) -> Result<(), Abort> {
        if ranks.is_empty() {
            return Ok(());
        }
        for (end, is_reached) in [
            (End::Front, ranks.start == 0),
            (End::Back, ranks.end >= self.len()),
        ] {
            if is_reached {
                self.refill(chunks, buffer, end)?;
            }
        }
        let [head, middle, tail] = self.split_ranks(&ranks);
        splice(buffer, &mut self.head, head, &[])?;
        splice(buffer, &mut self.tail, tail, &[])?;
        self.middle.remove_range(chunks, buffer, middle)
    }
}

/// Removes the entry at one end of a [`Run`] stored in the key's record, and returns its value.
pub(super) fn pop(
    chunks: &dyn Chunks,
    buffer: &mut Buffer,
    run: &mut Run,
    end: End,
) -> Result<Bytes, Abort> {
    let entry = run.entry(match end {
        End::Front => 0,
        End::Back => run.len().wrapping_sub(1),
    })?;
    // A slice would keep the whole record in memory until the reply is sent.
    let value = match entry.value.overflows {
        true => buffer.content(chunks, run, entry.value)?,
        false => Bytes::copy_from_slice(entry.value.bytes),
    };
    buffer.free(entry.key)?;
    buffer.free(entry.value)?;
    *run = run.splice(entry.span, &[]);
    Ok(value)
}

/// Replaces the entries at `indexes` of a [`Run`] stored in the key's record.
pub(super) fn splice(
    buffer: &mut Buffer,
    run: &mut Run,
    indexes: Range<u64>,
    pairs: &[Pair<'_>],
) -> Result<(), Corrupt> {
    if !(indexes.is_empty() && pairs.is_empty()) {
        let span = run.span(indexes.start, indexes.end - indexes.start)?;
        buffer.free_entries(run, span)?;
        *run = run.splice(span, pairs);
    }
    Ok(())
}
