//! Reads a collection a page at a time, so that a long reply needs bounded memory.

use std::ops::Range;

use bytes::Bytes;

use super::{End, NodeKey, Nodes};
use trilith_store::abort::Abort;

const PAGE_LEN_MAX: u64 = 1000;
const PAGE_BYTES: u64 = 1 << 20;

/// Pages are sized by the mean element. Among much larger ones they end at this size.
pub(super) const MAX_PAGE_BYTES: usize = 2 * PAGE_BYTES as usize;

/// The position of a full read of a hash or set that does not change meanwhile. The default is the start.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pager {
    /// The next bucket, or the next rank if the live fields of a hash are read by rank.
    pub(super) bucket: u64,
    /// How many entries from that bucket on have been read; `None` if pages consist of whole buckets.
    pub(super) taken: Option<usize>,
}

impl Pager {
    /// The start of a read whose pages also end within a bucket, which may refer to many long elements.
    pub(super) const BOUNDED: Self = Self {
        bucket: 0,
        taken: Some(0),
    };
}

/// The number of elements in a page of a collection with `len` elements in `bytes` bytes.
pub(super) fn page_len(bytes: u64, len: u64) -> u64 {
    (PAGE_BYTES / (bytes / len.max(1)).max(1)).clamp(1, PAGE_LEN_MAX)
}

/// Reads up to `len` ranks at one end of `left`, starting from that end. Removes them from `left` only on success.
/// `read` may omit those that are furthest from the end.
pub(super) fn take_page<T>(
    left: &mut Range<u64>,
    from: End,
    len: u64,
    read: impl FnOnce(Range<u64>) -> Result<Vec<T>, Abort>,
) -> Result<Vec<T>, Abort> {
    if left.is_empty() {
        return Ok(Vec::new());
    }
    let mut page = read(split_off(left.clone(), from, len).0)?;
    if from == End::Back {
        page.reverse();
    }
    *left = split_off(left.clone(), from, page.len() as u64).1;
    Ok(page)
}

/// Up to `len` ranks at one end, and the others.
pub(crate) fn split_off(
    Range { start, end }: Range<u64>,
    from: End,
    len: u64,
) -> (Range<u64>, Range<u64>) {
    let len = len.min(end.saturating_sub(start));
    match from {
        End::Front => (start..start + len, start + len..end),
        End::Back => (end - len..end, start..end - len),
    }
}

/// Those of `ranks` that lie among the `len` ranks from `offset` on, counted from there.
pub(super) fn within(ranks: &Range<u64>, offset: u64, len: u64) -> Range<u64> {
    let end = ranks.end.saturating_sub(offset).min(len);
    ranks.start.saturating_sub(offset).min(end)..end
}

/// Nodes for a reader that drops each page before it reads the next, so that its elements are not charged.
pub(crate) struct PageByPage<'a>(pub &'a dyn Nodes);

impl Nodes for PageByPage<'_> {
    fn find(&self, key: NodeKey) -> Result<Option<Bytes>, Abort> {
        self.0.find(key)
    }

    fn prefetch(&self, keys: &[NodeKey]) -> Result<(), Abort> {
        self.0.prefetch(keys)
    }

    fn find_transient(&self, key: NodeKey) -> Result<Option<Bytes>, Abort> {
        self.0.find_transient(key)
    }

    fn prefetch_transient(&self, keys: &[NodeKey]) -> Result<(), Abort> {
        self.0.prefetch_transient(keys)
    }
}

/// Nodes for a reader that bounds its own memory and copies what it keeps, so that nothing is charged.
pub(super) struct Transient<'a>(pub &'a dyn Nodes);

impl Nodes for Transient<'_> {
    fn find(&self, key: NodeKey) -> Result<Option<Bytes>, Abort> {
        self.0.find_transient(key)
    }

    fn prefetch(&self, keys: &[NodeKey]) -> Result<(), Abort> {
        self.0.prefetch_transient(keys)
    }
}
