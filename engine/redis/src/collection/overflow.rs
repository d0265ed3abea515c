//! Overflow chunks: a long key or value is stored in a separate chunk, so that changes to its neighbours do not rewrite it.
//!
//! The run then contains `chunk varint · length varint · hint`. The hint decides most comparisons without reading the
//! chunk: it is the key's hash in a hash table, the key's prefix in a tree, and empty for a value.

use std::borrow::Cow;
use std::ops::Range;

use bytes::Bytes;

use super::buffer::Buffer;
use super::paging::{MAX_PAGE_BYTES, relative_range};
use super::run::{Entry, Part, Run, Span};
use super::{Chunks, Collection, Corrupt, End, Pairs};
use trilith_store::abort::Abort;
use trilith_store::codec::{Decoder, put_varint};

/// The memory overhead of each decoded element.
pub(super) const ELEMENT_OVERHEAD_BYTES: u64 = 96;

/// Limits the memory that is reserved before the entries are read, because their number may be corrupt.
const MAX_RESERVED_PAIRS: u64 = 1024;

/// A reference to an overflow chunk.
pub(super) struct Overflow<'a> {
    pub(super) chunk: u64,
    pub(super) len: usize,
    pub(super) hint: &'a [u8],
}

impl<'a> Part<'a> {
    /// Decodes the overflow reference, or returns `None` if the content is inline.
    #[inline]
    pub(super) fn overflow(self) -> Result<Option<Overflow<'a>>, Corrupt> {
        if !self.overflows {
            return Ok(None);
        }
        let mut decoder = Decoder::new(self.bytes);
        let chunk = decoder.varint().ok_or(Corrupt)?;
        let len = usize::try_from(decoder.varint().ok_or(Corrupt)?).map_err(|_| Corrupt)?;
        Ok(Some(Overflow {
            chunk,
            len,
            hint: decoder.rest(),
        }))
    }
}

/// A key or value that is ready for insertion into a run. Its overflow chunk, if any, has been written.
pub(super) struct NewPart<'a> {
    bytes: Cow<'a, [u8]>,
    overflows: bool,
}

impl NewPart<'_> {
    /// Takes ownership of an existing part, including its overflow chunk.
    pub(super) fn adopt(part: Part<'_>) -> Self {
        Self {
            bytes: part.bytes.to_vec().into(),
            overflows: part.overflows,
        }
    }

    pub(super) fn part(&self) -> Part<'_> {
        Part {
            bytes: &self.bytes,
            overflows: self.overflows,
        }
    }
}

impl Buffer {
    /// Encodes `content` as a part, writing an overflow chunk if it is longer than `max_inline`.
    pub(super) fn new_part<'a>(
        &mut self,
        content: &'a [u8],
        max_inline: usize,
        hint: &[u8],
    ) -> NewPart<'a> {
        if content.len() <= max_inline {
            return NewPart {
                bytes: content.into(),
                overflows: false,
            };
        }
        let mut reference = Vec::with_capacity(16 + hint.len());
        put_varint(&mut reference, self.add(Bytes::copy_from_slice(content)));
        put_varint(&mut reference, content.len() as u64);
        reference.extend_from_slice(hint);
        NewPart {
            bytes: reference.into(),
            overflows: true,
        }
    }

    /// Returns the content of a key or value in `run`, reading its overflow chunk if necessary.
    pub(super) fn content(
        &self,
        chunks: &dyn Chunks,
        run: &Run,
        part: Part<'_>,
    ) -> Result<Bytes, Abort> {
        match part.overflow()? {
            Some(overflow) => self.read(chunks, overflow.chunk),
            None => Ok(run.bytes().slice_ref(part.bytes)),
        }
    }

    /// Estimates the size of `count` elements of `collection`. If the mean size suggests that they fit in one increment,
    /// this checks the actual size of their overflow chunks with `contents`.
    pub(super) fn estimate_bytes(
        &self,
        collection: &impl Collection,
        count: u64,
        contents: impl FnOnce() -> Result<EntryCollector, Abort>,
    ) -> Result<u64, Abort> {
        let estimate = collection.bytes() / collection.len().max(1) * count;
        let increment = self.limits().increment_bytes();
        if self.is_legacy() || !(estimate..collection.bytes()).contains(&increment) {
            return Ok(estimate);
        }
        Ok(estimate.max(contents()?.overflow_bytes()))
    }

    /// Removes the part's overflow chunk, if it has one.
    pub(super) fn free(&mut self, part: Part<'_>) -> Result<(), Corrupt> {
        if let Some(overflow) = part.overflow()? {
            self.remove(overflow.chunk, overflow.len);
        }
        Ok(())
    }

    /// Removes the overflow chunks of these entries.
    pub(super) fn free_entries(&mut self, run: &Run, span: Span) -> Result<(), Corrupt> {
        for entry in run.entries_in(span) {
            let entry = entry?;
            self.free(entry.key)?;
            self.free(entry.value)?;
        }
        Ok(())
    }
}

/// Collects the keys and values of entries. Overflow chunks are read at the end, so that one cache miss loads them all.
pub(super) struct EntryCollector {
    pairs: Pairs,
    pending: Vec<PendingRead>,
}

/// An overflow chunk that has not been read yet.
struct PendingRead {
    pair_index: usize,
    is_key: bool,
    chunk: u64,
    len: usize,
}

impl EntryCollector {
    /// Creates an empty collector, and charges the quota for the `len` entries that will be [pushed](Self::push).
    #[inline]
    pub(super) fn for_len(chunks: &dyn Chunks, len: u64) -> Result<Self, Abort> {
        chunks.charge(len.saturating_mul(ELEMENT_OVERHEAD_BYTES))?;
        Ok(Self {
            pairs: Vec::new(),
            pending: Vec::new(),
        })
    }

    /// Like [`Self::for_len`], for `ranks` clamped to a collection of `len` entries.
    #[inline]
    pub(super) fn for_ranks(
        chunks: &dyn Chunks,
        ranks: &Range<u64>,
        len: u64,
    ) -> Result<Self, Abort> {
        let ranks = relative_range(ranks, 0, len);
        let mut collector = Self::for_len(chunks, ranks.end - ranks.start)?;
        (collector.pairs).reserve((ranks.end - ranks.start).min(MAX_RESERVED_PAIRS) as usize);
        Ok(collector)
    }

    pub(super) fn len(&self) -> usize {
        self.pairs.len()
    }

    /// The total size of the overflow chunks that are still to be read.
    pub(super) fn overflow_bytes(&self) -> u64 {
        let lengths = self.pending.iter().map(|part| part.len as u64);
        lengths.fold(0, u64::saturating_add)
    }

    pub(super) fn push(&mut self, run: &Run, entry: Entry<'_>) -> Result<(), Corrupt> {
        let key = self.inline_or_defer(run, entry.key, true)?;
        let value = self.inline_or_defer(run, entry.value, false)?;
        self.pairs.push((key, value));
        Ok(())
    }

    /// Adds all entries of a run, and charges them to the quota.
    pub(super) fn push_all(&mut self, chunks: &dyn Chunks, run: &Run) -> Result<(), Abort> {
        chunks.charge(run.len() as u64 * ELEMENT_OVERHEAD_BYTES)?;
        self.pairs.reserve(run.len());
        Ok(run.entries().try_for_each(|entry| self.push(run, entry?))?)
    }

    #[inline]
    fn inline_or_defer(
        &mut self,
        run: &Run,
        part: Part<'_>,
        is_key: bool,
    ) -> Result<Bytes, Corrupt> {
        let Some(overflow) = part.overflow()? else {
            return Ok(run.bytes().slice_ref(part.bytes));
        };
        self.pending.push(PendingRead {
            pair_index: self.pairs.len(),
            is_key,
            chunk: overflow.chunk,
            len: overflow.len,
        });
        Ok(Bytes::new())
    }

    /// Truncates to the entries at one end that fit in a page. Log entries from before semantics 4 are charged per page, so
    /// their pages are not truncated.
    pub(super) fn page(self, buffer: &Buffer, from: End) -> Self {
        let mut bytes = 0_usize;
        let fills_page = |part: &&PendingRead| {
            bytes = bytes.saturating_add(part.len);
            bytes >= MAX_PAGE_BYTES
        };
        let (mut pending, len) = (self.pending.iter(), self.len());
        let kept = match from {
            _ if buffer.is_legacy() => None,
            End::Front => pending.find(fills_page).map(|last| 0..last.pair_index + 1),
            End::Back => pending.rfind(fills_page).map(|first| first.pair_index..len),
        };
        match kept {
            Some(kept) => self.retain_range(kept),
            None => self,
        }
    }

    /// Keeps only the entries at these indexes.
    pub(super) fn retain_range(mut self, kept: Range<usize>) -> Self {
        self.pending.retain(|part| kept.contains(&part.pair_index));
        for part in &mut self.pending {
            part.pair_index -= kept.start;
        }
        self.pairs = self.pairs.drain(kept).collect();
        self
    }

    /// Copies the inline keys and values and charges them to the quota, so that they do not keep their chunks in memory.
    pub(super) fn copy_inline(mut self, chunks: &dyn Chunks) -> Result<Self, Abort> {
        for (key, value) in &mut self.pairs {
            chunks.charge((key.len() + value.len()) as u64)?;
            (*key, *value) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        }
        Ok(self)
    }

    /// Skips the values that are in overflow chunks, leaving them empty.
    pub(super) fn without_long_values(mut self) -> Self {
        self.pending.retain(|part| part.is_key);
        self
    }

    pub(super) fn finish(mut self, chunks: &dyn Chunks, buffer: &Buffer) -> Result<Pairs, Abort> {
        buffer.prefetch(chunks, self.pending.iter().map(|part| part.chunk))?;
        for part in self.pending {
            let (key, value) = &mut self.pairs[part.pair_index];
            *(if part.is_key { key } else { value }) = buffer.read(chunks, part.chunk)?;
        }
        Ok(self.pairs)
    }
}
