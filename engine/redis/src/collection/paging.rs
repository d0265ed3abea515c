//! Reads a collection a page at a time, so that a long reply needs bounded memory.

use std::ops::Range;

use bytes::Bytes;

use super::{ChunkKey, Chunks, End};
use trilith_store::abort::Abort;

const MAX_PAGE_LEN: u64 = 1000;
const TARGET_PAGE_BYTES: u64 = 1 << 20;

/// Page lengths are derived from the mean element size. This limit ends a page of much larger elements early.
pub(super) const MAX_PAGE_BYTES: usize = 2 * TARGET_PAGE_BYTES as usize;

/// A cursor for a full read of a hash or set, which must not change during the read. The default is the start.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pager {
    /// The next bucket, or the next rank if the live fields of a hash are read by rank.
    pub(super) bucket: u64,
    /// The number of entries already read, counting from `bucket`; `None` if pages consist of whole buckets.
    pub(super) offset: Option<usize>,
}

impl Pager {
    /// An initial cursor whose pages may end within a bucket, because a bucket can refer to many long elements.
    pub(super) const BOUNDED: Self = Self {
        bucket: 0,
        offset: Some(0),
    };
}

/// The number of elements in a page of a collection with `len` elements in `bytes` bytes.
pub(super) fn page_len(bytes: u64, len: u64) -> u64 {
    (TARGET_PAGE_BYTES / (bytes / len.max(1)).max(1)).clamp(1, MAX_PAGE_LEN)
}

/// Reads up to `len` ranks from one end of `remaining`, in order from that end, and removes them from `remaining` on
/// success. `read` may omit the ranks furthest from that end.
pub(super) fn take_page<T>(
    remaining: &mut Range<u64>,
    from: End,
    len: u64,
    read: impl FnOnce(Range<u64>) -> Result<Vec<T>, Abort>,
) -> Result<Vec<T>, Abort> {
    if remaining.is_empty() {
        return Ok(Vec::new());
    }
    let mut page = read(split_off(remaining.clone(), from, len).0)?;
    if from == End::Back {
        page.reverse();
    }
    *remaining = split_off(remaining.clone(), from, page.len() as u64).1;
    Ok(page)
}

/// Splits up to `len` ranks off one end of a range. Returns them and the remainder.
pub(crate) fn split_off(ranks: Range<u64>, from: End, len: u64) -> (Range<u64>, Range<u64>) {
    let Range { start, end } = ranks;
    let len = len.min(end.saturating_sub(start));
    match from {
        End::Front => (start..start + len, start + len..end),
        End::Back => (end - len..end, start..end - len),
    }
}

/// Intersects `ranks` with `offset..offset + len`, and makes the result relative to `offset`.
pub(super) fn relative_range(ranks: &Range<u64>, offset: u64, len: u64) -> Range<u64> {
    let end = ranks.end.saturating_sub(offset).min(len);
    ranks.start.saturating_sub(offset).min(end)..end
}

/// A [`Chunks`] wrapper that does not charge for decoded elements, for a reader that drops each page before the next.
pub(crate) struct PagedChunks<'a>(pub &'a dyn Chunks);

impl Chunks for PagedChunks<'_> {
    fn find(&self, key: ChunkKey) -> Result<Option<Bytes>, Abort> {
        self.0.find(key)
    }

    fn prefetch(&self, keys: &[ChunkKey]) -> Result<(), Abort> {
        self.0.prefetch(keys)
    }

    fn find_transient(&self, key: ChunkKey) -> Result<Option<Bytes>, Abort> {
        self.0.find_transient(key)
    }

    fn prefetch_transient(&self, keys: &[ChunkKey]) -> Result<(), Abort> {
        self.0.prefetch_transient(keys)
    }
}

/// A [`Chunks`] wrapper that charges nothing to the quota, for a reader that bounds its own memory and copies its results.
pub(super) struct TransientChunks<'a>(pub &'a dyn Chunks);

impl Chunks for TransientChunks<'_> {
    fn find(&self, key: ChunkKey) -> Result<Option<Bytes>, Abort> {
        self.0.find_transient(key)
    }

    fn prefetch(&self, keys: &[ChunkKey]) -> Result<(), Abort> {
        self.0.prefetch_transient(keys)
    }
}
