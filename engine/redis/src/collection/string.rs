//! A string that supports partial reads and writes.
//!
//! ```text
//! descriptor = length varint · page size varint · summary
//! ```
//!
//! A long string is divided into *extents* of 32 pages. An extent that is written in one piece is one chunk, which the
//! store keeps out of compactions. The first partial write splits it into pages, which are small enough to be overwritten
//! in memory, and leaves the extent's chunk empty. Missing chunks, and bytes past the end of a chunk, read as zeros.
//!
//! A command may leave a *summary* of the content in the descriptor, which spares later commands from reading the chunks.
//! Every write discards it.

use std::ops::Range;

use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::codec::put_varint;
use trilith_store::record::MAX_VALUE_BYTES;

use super::buffer::{Buffer, FIRST_BUCKET, read_count};
use super::{
    Chunks, Collection, Context, Corrupt, Limits, PagedChunks, SavedChanges, StoredValue, Type,
};

/// A string of up to this length that has a deadline is always archived whole, so a loader may drop it as soon as the
/// deadline has passed. Longer strings must be kept until loading ends, as a later command may extend the deadline.
pub const SHORT_STRING_BYTES: usize = 1024;

const PAGES_PER_EXTENT: usize = 32;
const MAX_PAGE_BYTES: usize = 1 << 16;

impl Limits {
    fn page_bytes(self) -> usize {
        self.chunk_bytes.saturating_mul(2).clamp(16, MAX_PAGE_BYTES)
    }

    /// The maximum length of a string that stays in one record when it is set.
    #[inline]
    pub(crate) fn max_unchunked_bytes(self) -> usize {
        2 * PAGES_PER_EXTENT * self.page_bytes()
    }

    /// The maximum length of a string that stays in one record after a partial write.
    pub(crate) fn max_edited_bytes(self) -> usize {
        self.packed_bytes.max(SHORT_STRING_BYTES)
    }
}

/// A handle for a string. Its elements are bytes, and it does not write a journal.
#[derive(Clone, Debug)]
pub struct ByteString {
    buffer: Box<Buffer>,
    len: usize,
    page_bytes: usize,
    /// The entire string, or `None` if it is chunked.
    inline: Option<Bytes>,
    summary: Bytes,
}

impl Collection for ByteString {
    const TYPE: Type = Type::String;

    fn new(context: Context) -> Self {
        Self::from_bytes(context, Bytes::new())
    }

    fn open(context: Context, stored: StoredValue) -> Result<Self, Abort> {
        if !stored.is_large {
            return Ok(Self::from_bytes(context, stored.bytes));
        }
        let (buffer, mut body) = Buffer::open(context, &stored.bytes)?;
        let mut size = |max: usize| match read_count(&mut body)? {
            size if (1..=max as u64).contains(&size) => Ok(size as usize),
            _ => Err(Corrupt),
        };
        Ok(Self {
            buffer,
            len: size(MAX_VALUE_BYTES)?,
            page_bytes: size(MAX_PAGE_BYTES)?,
            inline: None,
            summary: stored.bytes.slice_ref(body.rest()),
        })
    }

    fn len(&self) -> u64 {
        self.len as u64
    }

    fn bytes(&self) -> u64 {
        self.inline
            .as_ref()
            .map_or(self.buffer.chunk_bytes(), |inline| inline.len() as u64)
    }

    fn is_changed(&self) -> bool {
        self.buffer.is_changed()
    }

    fn save(self, new_id: &mut dyn FnMut() -> Result<u64, Abort>) -> Result<SavedChanges, Abort> {
        match self.inline {
            Some(bytes) => Ok(SavedChanges {
                record: Some(StoredValue {
                    bytes,
                    is_large: false,
                }),
                ..SavedChanges::default()
            }),
            None => self.buffer.save_large(new_id, |header| {
                put_varint(header, self.len as u64);
                put_varint(header, self.page_bytes as u64);
                header.extend_from_slice(&self.summary);
            }),
        }
    }
}

impl ByteString {
    /// Creates an unchunked string.
    pub(crate) fn from_bytes(context: Context, bytes: Bytes) -> Self {
        Self {
            page_bytes: context.limits.page_bytes(),
            buffer: Buffer::new(context),
            len: bytes.len(),
            inline: Some(bytes),
            summary: Bytes::new(),
        }
    }

    /// The summary that the last writer has left, or nothing.
    pub(crate) fn summary(&self) -> &[u8] {
        &self.summary
    }

    /// Attaches a summary of the content to a changed string. It is not saved if the string is unchunked.
    pub(crate) fn set_summary(&mut self, summary: Bytes) {
        self.summary = summary;
    }

    /// The length in bytes.
    pub(crate) fn size(&self) -> usize {
        self.len
    }

    /// The size of an extent, which is also an efficient read size for the whole string.
    pub(crate) fn extent_bytes(&self) -> usize {
        PAGES_PER_EXTENT * self.page_bytes
    }

    /// Splits an unchunked string into extents, without copying it.
    pub(crate) fn split_into_extents(&mut self) {
        let inline = self.inline.take().unwrap_or_default();
        for part in split_aligned(0..inline.len(), self.extent_bytes()) {
            self.buffer
                .replace(self.extent_at(part.start), 0, inline.slice(part));
        }
    }

    /// Reads the bytes in `range`, clamped to the string's length.
    pub(crate) fn read(&self, chunks: &dyn Chunks, range: Range<usize>) -> Result<Bytes, Abort> {
        let range = range.start.min(self.len)..range.end.min(self.len);
        if let Some(inline) = &self.inline {
            return Ok(inline.slice(range));
        }
        let offset = range.start % self.extent_bytes();
        if offset + range.len() <= self.extent_bytes()
            && let Some(extent) = self.buffer.find(chunks, self.extent_at(range.start))?
            && offset + range.len() <= extent.len()
        {
            return Ok(extent.slice(offset..offset + range.len()));
        }
        chunks.charge(range.len() as u64)?;
        self.prefetch(chunks, range.clone())?;
        let mut out = Vec::with_capacity(range.len());
        for part in split_aligned(range, self.extent_bytes()) {
            match self.buffer.find(chunks, self.extent_at(part.start))? {
                Some(extent) if extent.is_empty() => {
                    for part in split_aligned(part, self.page_bytes) {
                        let page = self.buffer.find(chunks, self.page_at(part.start))?;
                        copy_padded(page, part.start % self.page_bytes, part.len(), &mut out);
                    }
                }
                extent => {
                    let offset = part.start % self.extent_bytes();
                    copy_padded(extent, offset, part.len(), &mut out);
                }
            }
        }
        Ok(out.into())
    }

    /// Reads the first extent of `remaining`, and advances `remaining`. The result is empty at the end.
    pub(crate) fn page(
        &self,
        chunks: &dyn Chunks,
        remaining: &mut Range<usize>,
    ) -> Result<Bytes, Abort> {
        let mut parts = split_aligned(remaining.clone(), self.extent_bytes());
        let bytes = self.read(chunks, parts.next().unwrap_or_default())?;
        remaining.start += bytes.len();
        Ok(bytes)
    }

    /// Calls `visit` with the offset and bytes of each extent in `range`, until it returns `Some`.
    pub(crate) fn search<T>(
        &self,
        chunks: &dyn Chunks,
        range: Range<usize>,
        mut visit: impl FnMut(usize, &[u8]) -> Option<T>,
    ) -> Result<Option<T>, Abort> {
        let mut loaded = range.start;
        for part in split_aligned(range.clone(), self.extent_bytes()) {
            // The read-ahead doubles, so that an early match reads little and a long search has only a few cache misses.
            if part.end > loaded && self.inline.is_none() {
                loaded = range.end.min(part.end + (part.start - range.start));
                self.prefetch(chunks, part.start..loaded)?;
            }
            if let Some(found) = visit(part.start, &self.read(&PagedChunks(chunks), part)?) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Prefetches the bytes at `offsets`, to avoid a cache miss per offset.
    pub(crate) fn prefetch_at(
        &self,
        chunks: &dyn Chunks,
        offsets: impl Iterator<Item = usize>,
    ) -> Result<(), Abort> {
        let numbers = offsets.flat_map(|at| [self.extent_at(at), self.page_at(at)]);
        self.buffer.prefetch(chunks, numbers)
    }

    /// Pads the string with zeros to at least `len` bytes.
    pub(crate) fn grow(&mut self, chunks: &dyn Chunks, len: usize) -> Result<(), Abort> {
        match len > self.len {
            true => self.write(chunks, len, &[]),
            false => Ok(()),
        }
    }

    /// Overwrites the bytes starting at `offset`, growing the string if necessary.
    pub(crate) fn write(
        &mut self,
        chunks: &dyn Chunks,
        offset: usize,
        bytes: &[u8],
    ) -> Result<(), Abort> {
        let range = offset..offset + bytes.len();
        let len = self.len.max(range.end);
        if len > self.buffer.limits().max_edited_bytes() && !self.buffer.is_legacy() {
            self.split_into_extents();
        }
        if let Some(inline) = self.inline.take() {
            // Only the first write copies the string.
            chunks.charge((len - if self.is_changed() { self.len } else { 0 }) as u64)?;
            self.inline = Some(patched(inline, offset, bytes));
        } else {
            self.prefetch(chunks, offset..range.end.min(self.len))?;
            for part in split_aligned(range, self.extent_bytes()) {
                let new = &bytes[part.start - offset..part.end - offset];
                self.write_extent(chunks, part.start, new)?;
            }
        }
        (self.len, self.summary) = (len, Bytes::new());
        self.buffer.mark_changed();
        self.buffer.charge(chunks)
    }

    fn write_extent(
        &mut self,
        chunks: &dyn Chunks,
        offset: usize,
        bytes: &[u8],
    ) -> Result<(), Abort> {
        let number = self.extent_at(offset);
        let old = self.buffer.find(chunks, number)?;
        if !old.as_ref().is_some_and(Bytes::is_empty) {
            let old = old.unwrap_or_default();
            if bytes.len() == self.extent_bytes() {
                self.buffer
                    .replace(number, old.len(), Bytes::copy_from_slice(bytes));
                return Ok(());
            }
            self.buffer.replace(number, old.len(), Bytes::new());
            for (page, part) in (number + 1..).zip(split_aligned(0..old.len(), self.page_bytes)) {
                self.buffer.replace(page, 0, old.slice(part));
            }
        }
        for part in split_aligned(offset..offset + bytes.len(), self.page_bytes) {
            let number = self.page_at(part.start);
            let old = self.buffer.find(chunks, number)?.unwrap_or_default();
            let new = &bytes[part.start - offset..part.end - offset];
            let (old_len, within_page) = (old.len(), part.start % self.page_bytes);
            self.buffer
                .replace(number, old_len, patched(old, within_page, new));
        }
        Ok(())
    }

    /// Prefetches a range with at most two cache misses: one for the extents, and one for the pages of split extents.
    fn prefetch(&self, chunks: &dyn Chunks, range: Range<usize>) -> Result<(), Abort> {
        if range.len() <= self.page_bytes {
            return Ok(());
        }
        let parts = || split_aligned(range.clone(), self.extent_bytes());
        self.buffer
            .prefetch(chunks, parts().map(|part| self.extent_at(part.start)))?;
        let mut pages = Vec::new();
        for part in parts() {
            let extent = self.buffer.find(chunks, self.extent_at(part.start))?;
            if extent.as_ref().is_some_and(Bytes::is_empty) {
                pages.extend(self.page_at(part.start)..=self.page_at(part.end - 1));
            }
        }
        self.buffer.prefetch(chunks, pages)
    }

    fn extent_at(&self, offset: usize) -> u64 {
        FIRST_BUCKET + (offset / self.extent_bytes()) as u64 * (PAGES_PER_EXTENT as u64 + 1)
    }

    fn page_at(&self, offset: usize) -> u64 {
        self.extent_at(offset) + 1 + (offset / self.page_bytes % PAGES_PER_EXTENT) as u64
    }
}

/// Splits a range at the multiples of `size`.
fn split_aligned(mut range: Range<usize>, size: usize) -> impl Iterator<Item = Range<usize>> {
    std::iter::from_fn(move || {
        let part = range.start..range.end.min((range.start / size + 1) * size);
        range.start = part.end;
        (!part.is_empty()).then_some(part)
    })
}

/// Appends `len` bytes of a chunk, starting at `offset` and padded with zeros.
fn copy_padded(chunk: Option<Bytes>, offset: usize, len: usize, out: &mut Vec<u8>) {
    let (chunk, end) = (chunk.unwrap_or_default(), out.len() + len);
    out.extend_from_slice(&chunk[offset.min(chunk.len())..(offset + len).min(chunk.len())]);
    out.resize(end, 0);
}

fn patched(old: Bytes, offset: usize, bytes: &[u8]) -> Bytes {
    let (mut new, end) = (Vec::from(old), offset + bytes.len());
    new.reserve_exact(end.saturating_sub(new.len()));
    new.resize(end.max(new.len()), 0);
    new[offset..end].copy_from_slice(bytes);
    new.into()
}
