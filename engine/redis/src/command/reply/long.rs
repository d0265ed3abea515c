//! Paged replies, which can be as large as a collection. They are read and sent page by page, from the state at the time of
//! the command, so that each client needs only one page of memory.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::collection::{ByteString, Chunks};
use crate::command::{DeferredReads, Reply, State, Stop};
use crate::frame;
use trilith_store::abort::Abort;
use trilith_store::task::Task;
use trilith_store::{MaybeSend, MaybeSync, Result};

/// Replies with more elements than this are sent in pages.
const MAX_UNPAGED_LEN: u64 = 2_000;
/// Replies that turn out to be larger than this are sent in pages.
const MAX_UNPAGED_BYTES: u64 = 4 << 20;

/// The lower threshold that applies once a transaction's earlier commands retain more than `MAX_UNPAGED_BYTES`.
const MAX_UNPAGED_BYTES_UNDER_PRESSURE: u64 = 64 << 10;

/// The policy for which replies may be paged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Paging {
    /// No paging: the caller needs the elements.
    Never,
    /// Pages replies that use much memory. For replies that pass through another node, or are part of a transaction's
    /// reply.
    IfLarge,
    /// Also pages replies with many elements. Short replies may be [pre-encoded](Reply::Encoded).
    IfLong,
}

impl Paging {
    /// Returns the policy for replies that are written directly to a client. Paging requires a caller that `can_stream`.
    #[inline]
    pub fn direct(can_stream: bool) -> Self {
        match can_stream {
            true => Self::IfLong,
            false => Self::Never,
        }
    }

    /// Returns the policy for replies that reach the client through another node or a transaction.
    pub fn indirect(can_stream: bool) -> Self {
        match can_stream {
            true => Self::IfLarge,
            false => Self::Never,
        }
    }
}

/// The kind of [`Reply`] that a sequence of pages forms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Shape {
    /// [`Reply::Array`].
    Array,
    /// [`Reply::Set`].
    Set,
    /// [`Reply::Map`]; keys and values alternate within a page.
    Map,
    /// [`Reply::Pairs`]; the two items of each pair are adjacent within a page.
    Pairs,
    /// [`Reply::Bulk`]; the length is in bytes.
    Bulk,
    /// The complete reply to one of a transaction's [`DeferredReads`]. These reads share their pages, with one item per
    /// read.
    Deferred,
}

/// Reads the next page, which is empty at the end. After an abort, the next call reads the same page again.
pub trait ReadPage: FnMut(&dyn Chunks) -> Result<Vec<Reply>, Abort> + MaybeSend {}

impl<F: FnMut(&dyn Chunks) -> Result<Vec<Reply>, Abort> + MaybeSend> ReadPage for F {}

/// A source of reply pages, which the host reads from the pinned state.
pub enum Pager {
    /// A reader of one value's elements, and the size of the first page if it has already been read.
    Elements(Box<dyn ReadPage>, u64),
    Deferred(DeferredReads),
}

/// Builds a reply of `len` elements or pairs from `pager`, or a paged reply if it is too large.
pub(crate) fn reply(
    state: &mut State<'_>,
    shape: Shape,
    len: u64,
    mut pager: impl FnMut(&dyn Chunks) -> Result<Vec<Reply>, Abort> + Send + 'static,
) -> Result<Reply, Stop> {
    let is_long = state.scope.paging == Paging::IfLong && len > MAX_UNPAGED_LEN;
    let (mut items, mut bytes, max_bytes) = (Vec::new(), 0, max_unpaged_bytes(state));
    while !is_long && bytes.max(len.saturating_mul(Reply::Null.logical_bytes())) <= max_bytes {
        let mut page = pager(state)?;
        if page.is_empty() {
            return Ok(shape.into_reply(items));
        }
        bytes += page.iter().map(Reply::logical_bytes).sum::<u64>();
        match items.is_empty() {
            true => items = page,
            false => items.append(&mut page),
        }
    }
    let pages = move |chunks: &dyn Chunks| match items.is_empty() {
        true => pager(chunks),
        false => Ok(std::mem::take(&mut items)),
    };
    paged_with_first_page(state, shape, len, bytes, pages)
}

/// Builds a bulk reply from a byte range of `string`, paged if it is too large.
pub(crate) fn bulk(
    state: &mut State<'_>,
    mut remaining: std::ops::Range<usize>,
    string: ByteString,
) -> Result<Reply, Stop> {
    let len = remaining.len() as u64;
    if len <= max_unpaged_bytes(state) {
        return Ok(Reply::Bulk(string.read(state, remaining)?));
    }
    paged(state, Shape::Bulk, len, move |chunks: &dyn Chunks| {
        let bytes = string.page(chunks, &mut remaining)?;
        let page = (!bytes.is_empty()).then_some(Reply::Bulk(bytes));
        Ok(Vec::from_iter(page))
    })
}

/// Returns the size above which a reply is paged.
pub(crate) fn max_unpaged_bytes(state: &State<'_>) -> u64 {
    match state.scope.paging {
        Paging::Never => u64::MAX,
        _ if state.retained_bytes() > MAX_UNPAGED_BYTES => MAX_UNPAGED_BYTES_UNDER_PRESSURE,
        _ => MAX_UNPAGED_BYTES,
    }
}

/// Whether a reply of `len` elements is long enough to page, and the caller accepts pages.
pub(crate) fn may_page(state: &State<'_>, len: u64) -> bool {
    state.scope.paging != Paging::Never && len > MAX_UNPAGED_LEN
}

/// Like [`reply`], but reads no page now. The scope must allow paging.
pub(crate) fn paged(
    state: &mut State<'_>,
    shape: Shape,
    len: u64,
    pager: impl ReadPage + 'static,
) -> Result<Reply, Stop> {
    paged_with_first_page(state, shape, len, 0, pager)
}

/// Like [`paged`], for a pager that already holds a first page of `held_bytes`.
fn paged_with_first_page(
    state: &mut State<'_>,
    shape: Shape,
    len: u64,
    held_bytes: u64,
    mut pager: impl ReadPage + 'static,
) -> Result<Reply, Stop> {
    // The host pins the pre-transaction state, so overlay the chunks that the transaction has written.
    let written = state.written_chunks(|_| true)?;
    let read = Box::new(move |chunks: &dyn Chunks| pager(&written.over(chunks)));
    state.pagers.push(Pager::Elements(read, held_bytes));
    Ok(Reply::Paged((shape, len, state.pagers.len() as u64 - 1)))
}

impl Reply {
    /// Visits each nested reply that may be paged: recurses into arrays and keyed replies, and visits any other reply
    /// itself.
    pub fn for_each_part(&mut self, visit: &mut dyn FnMut(&mut Self)) {
        match self {
            Self::Array(items) => items.iter_mut().for_each(|item| item.for_each_part(visit)),
            Self::Keyed(pairs) => pairs
                .iter_mut()
                .for_each(|(_, value)| value.for_each_part(visit)),
            _ => visit(self),
        }
    }

    /// Replaces each nested [`Reply::Paged`] with a [`Reply::Long`], using `pages` to look up its pager index.
    pub fn attach_pages(&mut self, pages: &mut dyn FnMut(u64) -> Arc<dyn Pages>) {
        let mut deferred = None;
        self.for_each_part(&mut |part| {
            if let Self::Paged((shape, len, index)) = *part {
                *part = Self::Long(LongReply {
                    shape,
                    len: len as usize,
                    pages: match shape {
                        Shape::Deferred => Arc::clone(deferred.get_or_insert_with(|| pages(index))),
                        _ => pages(index),
                    },
                });
            }
        });
    }

    /// Returns the memory that the reply holds on this node, excluding pages that have not been read yet.
    #[inline]
    pub fn memory_bytes(&self) -> usize {
        let pair = |(key, value): &(Self, Self)| key.memory_bytes() + value.memory_bytes();
        match self {
            Self::Array(items) => items.iter().map(Self::memory_bytes).sum(),
            Self::Keyed(pairs) => pairs.iter().map(pair).sum(),
            Self::Long(long) => long.pages.first_page_bytes() as usize,
            Self::Simple(text) | Self::Error(text) => size_of::<Self>() + text.len(),
            reply => reply.logical_bytes() as usize,
        }
    }

    /// Whether the reply is or contains a [`Reply::Long`].
    #[inline]
    pub fn has_long(&self) -> bool {
        match self {
            Self::Array(items) => items.iter().any(Self::has_long),
            Self::Keyed(pairs) => pairs.iter().any(|(_, value)| value.has_long()),
            reply => matches!(reply, Self::Long(_)),
        }
    }
}

/// Pre-encodes a reply of `len` bulk strings or pairs, without an allocation or reference count per element. `visit` emits
/// the strings, and returns whether all were available. Returns `None` if not, or if the caller needs separate elements.
pub(crate) fn encoded(
    state: &State<'_>,
    shape: Shape,
    len: u64,
    visit: impl FnOnce(&mut dyn FnMut(&[u8])) -> Result<bool, Abort>,
) -> Result<Option<Reply>, Abort> {
    debug_assert_ne!(
        shape,
        Shape::Pairs,
        "the encoding of pairs depends on the protocol"
    );
    if state.scope.paging != Paging::IfLong || len > MAX_UNPAGED_LEN {
        return Ok(None);
    }
    let mut bulks = Vec::with_capacity(64 * len as usize);
    let is_complete = visit(&mut |bytes| frame::bulk(&mut bulks, bytes))?;
    Ok(is_complete.then_some(Reply::Encoded(shape, len as u32, bulks)))
}

impl Shape {
    pub(crate) fn into_reply(self, items: Vec<Reply>) -> Reply {
        let pairs = |items: Vec<Reply>| {
            let (len, mut items) = (items.len() / 2, items.into_iter());
            let mut next = || items.next().unwrap_or(Reply::Null);
            (0..len).map(|_| (next(), next())).collect()
        };
        match self {
            Self::Array | Self::Bulk | Self::Deferred => Reply::Array(items),
            Self::Set => Reply::Set(items),
            Self::Map => Reply::Map(pairs(items)),
            Self::Pairs => Reply::Pairs(pairs(items)),
        }
    }
}

/// A [`Pager`] bound to the pinned state that it reads.
pub trait Pages: MaybeSend + MaybeSync {
    fn next(&self) -> Pin<Box<dyn Task<Result<Vec<Reply>>> + '_>>;

    /// The size of the first page, if the command has read it into this node's memory.
    fn first_page_bytes(&self) -> u64 {
        0
    }
}

/// A reply whose pages have not been read yet. Clones share the read position.
#[derive(Clone)]
pub struct LongReply {
    pub shape: Shape,
    pub len: usize,
    pub pages: Arc<dyn Pages>,
}

impl LongReply {
    /// Returns the next page, or `None` at the end.
    ///
    /// # Errors
    /// On a storage error, after which the reply cannot be completed.
    pub async fn next(&self) -> Result<Option<Vec<Reply>>> {
        Ok(Some(self.pages.next().await?).filter(|page| !page.is_empty()))
    }
}

impl fmt::Debug for LongReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} of {}", self.shape, self.len)
    }
}

impl PartialEq for LongReply {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.pages, &other.pages)
    }
}

impl Eq for LongReply {}
