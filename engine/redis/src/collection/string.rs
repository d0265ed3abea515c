//! A string that can be read and changed in parts.
//!
//! ```text
//! descriptor = length varint · page size varint
//! ```
//!
//! A long string is divided into *extents* of 32 pages. An extent that is written at once is one node, which the store
//! keeps out of compactions. The first change to a part of it splits it into pages, which are small enough to be
//! overwritten in memory, and leaves its own node empty. Missing nodes, and bytes past the end of a node, are zeros.

use std::ops::Range;

use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::codec::put_varint;
use trilith_store::record::MAX_VALUE_BYTES;

use super::buffer::{Buffer, FIRST_BUCKET, read_count};
use super::{Collection, Context, Damaged, Limits, Nodes, PageByPage, Saved, Stored, Type};

/// A string of up to this length that has a deadline is always archived whole, so a loader may drop it as soon as it
/// sees that the deadline has passed. It must keep longer ones to the end, as a later command may extend the deadline.
pub const SHORT_STRING_BYTES: usize = 1024;

const PAGES_PER_EXTENT: usize = 32;
const MAX_PAGE_BYTES: usize = 1 << 16;

impl Limits {
    fn page_bytes(self) -> usize {
        self.node_bytes.saturating_mul(2).clamp(16, MAX_PAGE_BYTES)
    }

    /// The longest string that is stored whole when it is set.
    #[inline]
    pub(crate) fn max_whole_bytes(self) -> usize {
        2 * PAGES_PER_EXTENT * self.page_bytes()
    }

    /// The longest string that stays whole when a part of it changes.
    pub(crate) fn max_edited_bytes(self) -> usize {
        self.packed_bytes.max(SHORT_STRING_BYTES)
    }
}

/// A handle of a string. Its elements are its bytes, and it keeps no journal.
#[derive(Clone, Debug)]
pub struct ByteString {
    buffer: Box<Buffer>,
    len: usize,
    page_bytes: usize,
    /// `None` if it is chunked.
    whole: Option<Bytes>,
}

impl Collection for ByteString {
    const TYPE: Type = Type::String;

    fn new(context: Context) -> Self {
        Self::of(context, Bytes::new())
    }

    fn open(context: Context, stored: Stored) -> Result<Self, Abort> {
        if !stored.is_large {
            return Ok(Self::of(context, stored.bytes));
        }
        let (buffer, mut body) = Buffer::open(context, &stored.bytes)?;
        let mut size = |max: usize| match read_count(&mut body)? {
            size if (1..=max as u64).contains(&size) => Ok(size as usize),
            _ => Err(Damaged),
        };
        Ok(Self {
            buffer,
            len: size(MAX_VALUE_BYTES)?,
            page_bytes: size(MAX_PAGE_BYTES)?,
            whole: None,
        })
    }

    fn len(&self) -> u64 {
        self.len as u64
    }

    fn bytes(&self) -> u64 {
        self.whole
            .as_ref()
            .map_or(self.buffer.node_bytes(), |whole| whole.len() as u64)
    }

    fn is_changed(&self) -> bool {
        self.buffer.is_changed()
    }

    fn save(self, new_id: &mut dyn FnMut() -> Result<u64, Abort>) -> Result<Saved, Abort> {
        match self.whole {
            Some(bytes) => Ok(Saved {
                record: Some(Stored {
                    bytes,
                    is_large: false,
                }),
                ..Saved::default()
            }),
            None => self.buffer.save_large(new_id, |header| {
                put_varint(header, self.len as u64);
                put_varint(header, self.page_bytes as u64);
            }),
        }
    }
}

impl ByteString {
    /// A string that is not chunked yet.
    pub(crate) fn of(context: Context, bytes: Bytes) -> Self {
        Self {
            page_bytes: context.limits.page_bytes(),
            buffer: Buffer::new(context),
            len: bytes.len(),
            whole: Some(bytes),
        }
    }

    /// Its length in bytes.
    pub(crate) fn size(&self) -> usize {
        self.len
    }

    /// A good size for the parts in which all of it is read.
    pub(crate) fn extent_bytes(&self) -> usize {
        PAGES_PER_EXTENT * self.page_bytes
    }

    /// Divides it into extents, which share the memory of the whole.
    pub(crate) fn chunk(&mut self) {
        let whole = self.whole.take().unwrap_or_default();
        for part in aligned(0..whole.len(), self.extent_bytes()) {
            self.buffer
                .replace(self.extent_at(part.start), 0, whole.slice(part));
        }
    }

    /// Those of the bytes at `range` that it has.
    pub(crate) fn read(&self, nodes: &dyn Nodes, range: Range<usize>) -> Result<Bytes, Abort> {
        let range = range.start.min(self.len)..range.end.min(self.len);
        if let Some(whole) = &self.whole {
            return Ok(whole.slice(range));
        }
        let offset = range.start % self.extent_bytes();
        if offset + range.len() <= self.extent_bytes()
            && let Some(extent) = self.buffer.find(nodes, self.extent_at(range.start))?
            && offset + range.len() <= extent.len()
        {
            return Ok(extent.slice(offset..offset + range.len()));
        }
        nodes.charge(range.len() as u64)?;
        self.prefetch(nodes, range.clone())?;
        let mut out = Vec::with_capacity(range.len());
        for part in aligned(range, self.extent_bytes()) {
            match self.buffer.find(nodes, self.extent_at(part.start))? {
                Some(extent) if extent.is_empty() => {
                    for part in aligned(part, self.page_bytes) {
                        let page = self.buffer.find(nodes, self.page_at(part.start))?;
                        copy_padded(page, part.start % self.page_bytes, part.len(), &mut out);
                    }
                }
                extent => copy_padded(
                    extent,
                    part.start % self.extent_bytes(),
                    part.len(),
                    &mut out,
                ),
            }
        }
        Ok(out.into())
    }

    /// Takes the first extent off the bytes `left`. It is empty once they are used up.
    pub(crate) fn page(&self, nodes: &dyn Nodes, left: &mut Range<usize>) -> Result<Bytes, Abort> {
        let part = aligned(left.clone(), self.extent_bytes())
            .next()
            .unwrap_or_default();
        let bytes = self.read(nodes, part)?;
        left.start += bytes.len();
        Ok(bytes)
    }

    /// Passes the bytes at `range` to `visit` in parts, each with its offset, until that returns a result.
    pub(crate) fn search<T>(
        &self,
        nodes: &dyn Nodes,
        range: Range<usize>,
        mut visit: impl FnMut(usize, &[u8]) -> Option<T>,
    ) -> Result<Option<T>, Abort> {
        let mut loaded = range.start;
        for part in aligned(range.clone(), self.extent_bytes()) {
            // The stretches double, so that an early result reads little and a long search halts only a few times.
            if part.end > loaded && self.whole.is_none() {
                loaded = range.end.min(part.end + (part.start - range.start));
                self.prefetch(nodes, part.start..loaded)?;
            }
            if let Some(found) = visit(part.start, &self.read(&PageByPage(nodes), part)?) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Loads the bytes at these offsets, so that their reads do not halt one by one.
    pub(crate) fn prefetch_at(
        &self,
        nodes: &dyn Nodes,
        offsets: impl Iterator<Item = usize>,
    ) -> Result<(), Abort> {
        self.buffer.prefetch(
            nodes,
            offsets.flat_map(|at| [self.extent_at(at), self.page_at(at)]),
        )
    }

    /// Pads it with zeros to at least `len` bytes.
    pub(crate) fn grow(&mut self, nodes: &dyn Nodes, len: usize) -> Result<(), Abort> {
        match len > self.len {
            true => self.write(nodes, len, &[]),
            false => Ok(()),
        }
    }

    /// Overwrites the bytes from `offset` on, and grows it as far as that takes.
    pub(crate) fn write(
        &mut self,
        nodes: &dyn Nodes,
        offset: usize,
        bytes: &[u8],
    ) -> Result<(), Abort> {
        let range = offset..offset + bytes.len();
        let len = self.len.max(range.end);
        if len > self.buffer.limits().max_edited_bytes() && !self.buffer.is_legacy() {
            self.chunk();
        }
        if let Some(whole) = self.whole.take() {
            // Only the first write copies it.
            nodes.charge((len - if self.is_changed() { self.len } else { 0 }) as u64)?;
            self.whole = Some(patched(whole, offset, bytes));
        } else {
            self.prefetch(nodes, offset..range.end.min(self.len))?;
            for part in aligned(range, self.extent_bytes()) {
                self.write_extent(
                    nodes,
                    part.start,
                    &bytes[part.start - offset..part.end - offset],
                )?;
            }
        }
        self.len = len;
        self.buffer.mark_changed();
        self.buffer.charge(nodes)
    }

    fn write_extent(
        &mut self,
        nodes: &dyn Nodes,
        offset: usize,
        bytes: &[u8],
    ) -> Result<(), Abort> {
        let number = self.extent_at(offset);
        let old = self.buffer.find(nodes, number)?;
        if !old.as_ref().is_some_and(Bytes::is_empty) {
            let old = old.unwrap_or_default();
            if bytes.len() == self.extent_bytes() {
                self.buffer
                    .replace(number, old.len(), Bytes::copy_from_slice(bytes));
                return Ok(());
            }
            self.buffer.replace(number, old.len(), Bytes::new());
            for (page, part) in (number + 1..).zip(aligned(0..old.len(), self.page_bytes)) {
                self.buffer.replace(page, 0, old.slice(part));
            }
        }
        for part in aligned(offset..offset + bytes.len(), self.page_bytes) {
            let number = self.page_at(part.start);
            let old = self.buffer.find(nodes, number)?.unwrap_or_default();
            let new = &bytes[part.start - offset..part.end - offset];
            self.buffer.replace(
                number,
                old.len(),
                patched(old, part.start % self.page_bytes, new),
            );
        }
        Ok(())
    }

    /// Loads the extents of a range with one halt, and the pages of those that are split with another.
    fn prefetch(&self, nodes: &dyn Nodes, range: Range<usize>) -> Result<(), Abort> {
        if range.len() <= self.page_bytes {
            return Ok(());
        }
        let parts = || aligned(range.clone(), self.extent_bytes());
        self.buffer
            .prefetch(nodes, parts().map(|part| self.extent_at(part.start)))?;
        let mut pages = Vec::new();
        for part in parts() {
            let extent = self.buffer.find(nodes, self.extent_at(part.start))?;
            if extent.as_ref().is_some_and(Bytes::is_empty) {
                pages.extend(self.page_at(part.start)..=self.page_at(part.end - 1));
            }
        }
        self.buffer.prefetch(nodes, pages)
    }

    fn extent_at(&self, offset: usize) -> u64 {
        FIRST_BUCKET + (offset / self.extent_bytes()) as u64 * (PAGES_PER_EXTENT as u64 + 1)
    }

    fn page_at(&self, offset: usize) -> u64 {
        self.extent_at(offset) + 1 + (offset / self.page_bytes % PAGES_PER_EXTENT) as u64
    }
}

/// Cuts a range at the multiples of `size`.
fn aligned(mut range: Range<usize>, size: usize) -> impl Iterator<Item = Range<usize>> {
    std::iter::from_fn(move || {
        let part = range.start..range.end.min((range.start / size + 1) * size);
        range.start = part.end;
        (!part.is_empty()).then_some(part)
    })
}

/// Appends `len` bytes of a node, from `offset` on.
fn copy_padded(node: Option<Bytes>, offset: usize, len: usize, out: &mut Vec<u8>) {
    let (node, end) = (node.unwrap_or_default(), out.len() + len);
    out.extend_from_slice(&node[offset.min(node.len())..(offset + len).min(node.len())]);
    out.resize(end, 0);
}

fn patched(old: Bytes, offset: usize, bytes: &[u8]) -> Bytes {
    let (mut new, end) = (Vec::from(old), offset + bytes.len());
    new.reserve_exact(end.saturating_sub(new.len()));
    new.resize(end.max(new.len()), 0);
    new[offset..end].copy_from_slice(bytes);
    new.into()
}
