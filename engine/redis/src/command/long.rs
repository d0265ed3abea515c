//! Replies that can be as large as a collection. They are read and sent page by page, from the state as it was when
//! the command ran, so that a client takes the memory of one page.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{DeferredReads, Reply, State, Stop};
use crate::collection::{ByteString, Nodes};
use crate::frame;
use trilith_store::abort::Abort;
use trilith_store::task::Task;
use trilith_store::{MaybeSend, MaybeSync, Result};

/// Replies with more elements than this are sent in pages.
const WHOLE_MAX: u64 = 2_000;
/// So are those that turn out to have more bytes than this.
const MAX_WHOLE_BYTES: u64 = 4 << 20;

/// The same once earlier commands of the transaction hold that much.
const MAX_FURTHER_BYTES: u64 = 64 << 10;

/// Which replies may be left to be read in pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Paging {
    /// None: the caller needs the elements.
    Never,
    /// Those that take much memory. For replies that pass through another node, or are part of a transaction's.
    IfLarge,
    /// Also those with many elements. Short ones may be [encoded](Reply::Encoded) already.
    IfLong,
}

impl Paging {
    /// For a caller that writes replies straight to a client if it `streams`.
    #[inline]
    pub fn direct(streams: bool) -> Self {
        if streams { Self::IfLong } else { Self::Never }
    }

    /// For replies that reach such a caller indirectly.
    pub fn indirect(streams: bool) -> Self {
        if streams { Self::IfLarge } else { Self::Never }
    }
}

/// The kind of [`Reply`] that the pages make up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Shape {
    /// [`Reply::Array`].
    Array,
    /// [`Reply::Set`].
    Set,
    /// [`Reply::Map`]; in a page keys and values alternate.
    Map,
    /// [`Reply::Pairs`], likewise.
    Pairs,
    /// [`Reply::Bulk`]; its length counts bytes.
    Bulk,
    /// The whole reply to one of a transaction's [`DeferredReads`]. They share their pages, which have an item for each.
    Deferred,
}

/// Reads the next page, which is empty at the end. If it halts, the same page is read again.
pub trait ReadPage: FnMut(&dyn Nodes) -> Result<Vec<Reply>, Abort> + MaybeSend {}

impl<F: FnMut(&dyn Nodes) -> Result<Vec<Reply>, Abort> + MaybeSend> ReadPage for F {}

/// What the host has to read from the pinned state.
pub enum Pager {
    /// The elements of one value, and the size of the first page if that has been read already.
    Elements(Box<dyn ReadPage>, u64),
    Deferred(DeferredReads),
}

/// Ends a command whose reply has `len` elements or pairs, which `pager` reads.
pub(super) fn reply(
    state: &mut State<'_>,
    shape: Shape,
    len: u64,
    mut pager: impl FnMut(&dyn Nodes) -> Result<Vec<Reply>, Abort> + Send + 'static,
) -> Result<Reply, Stop> {
    let is_long = state.scope.paging == Paging::IfLong && len > WHOLE_MAX;
    let (mut all, mut bytes, max_bytes) = (Vec::new(), 0, max_whole_bytes(state));
    while !is_long && bytes.max(len.saturating_mul(Reply::Null.logical_bytes())) <= max_bytes {
        let mut page = pager(state)?;
        if page.is_empty() {
            return Ok(shape.of(all));
        }
        bytes += page.iter().map(Reply::logical_bytes).sum::<u64>();
        match all.is_empty() {
            true => all = page,
            false => all.append(&mut page),
        }
    }
    paged_after(
        state,
        shape,
        len,
        bytes,
        move |nodes: &dyn Nodes| match all.is_empty() {
            true => pager(nodes),
            false => Ok(std::mem::take(&mut all)),
        },
    )
}

/// Ends a command whose reply is a part of a string.
pub(super) fn bulk(
    state: &mut State<'_>,
    mut left: std::ops::Range<usize>,
    string: ByteString,
) -> Result<Reply, Stop> {
    if left.len() as u64 <= max_whole_bytes(state) {
        return Ok(Reply::Bulk(string.read(state, left)?));
    }
    paged(
        state,
        Shape::Bulk,
        left.len() as u64,
        move |nodes: &dyn Nodes| {
            let bytes = string.page(nodes, &mut left)?;
            Ok(Vec::from_iter(
                (!bytes.is_empty()).then_some(Reply::Bulk(bytes)),
            ))
        },
    )
}

/// The size beyond which a reply is read in pages.
pub(super) fn max_whole_bytes(state: &State<'_>) -> u64 {
    match state.scope.paging {
        Paging::Never => u64::MAX,
        _ if state.retained_bytes() > MAX_WHOLE_BYTES => MAX_FURTHER_BYTES,
        _ => MAX_WHOLE_BYTES,
    }
}

/// Whether a reply has many elements, and the caller accepts pages.
pub(super) fn may_page(state: &State<'_>, len: u64) -> bool {
    state.scope.paging != Paging::Never && len > WHOLE_MAX
}

/// As [`reply`], without reading any page now. The scope has to allow paging.
pub(super) fn paged(
    state: &mut State<'_>,
    shape: Shape,
    len: u64,
    pager: impl ReadPage + 'static,
) -> Result<Reply, Stop> {
    paged_after(state, shape, len, 0, pager)
}

/// As [`paged`], for a pager that holds a first page of `held_bytes`.
fn paged_after(
    state: &mut State<'_>,
    shape: Shape,
    len: u64,
    held_bytes: u64,
    mut pager: impl ReadPage + 'static,
) -> Result<Reply, Stop> {
    // The host pins the state before the transaction.
    let written = state.written_nodes(|_| true)?;
    let read = move |nodes: &dyn Nodes| pager(&written.over(nodes));
    state
        .pagers
        .push(Pager::Elements(Box::new(read), held_bytes));
    Ok(Reply::Paged((shape, len, state.pagers.len() as u64 - 1)))
}

impl Reply {
    /// Visits the reply if it is no list, and otherwise the replies in it at which commands may have left pages.
    pub fn for_each_part(&mut self, visit: &mut dyn FnMut(&mut Self)) {
        match self {
            Self::Array(items) => items.iter_mut().for_each(|item| item.for_each_part(visit)),
            Self::Keyed(pairs) => pairs
                .iter_mut()
                .for_each(|(_, value)| value.for_each_part(visit)),
            _ => visit(self),
        }
    }

    /// Replaces each [`Reply::Paged`] in it by a [`Reply::Long`], with the pages that `pages` has for its number.
    pub fn attach_pages(&mut self, pages: &mut dyn FnMut(u64) -> Arc<dyn Pages>) {
        let mut deferred = None;
        self.for_each_part(&mut |part| {
            if let Self::Paged((shape, len, number)) = *part {
                *part = Self::Long(Long {
                    shape,
                    len: len as usize,
                    pages: match shape {
                        Shape::Deferred => {
                            Arc::clone(deferred.get_or_insert_with(|| pages(number)))
                        }
                        _ => pages(number),
                    },
                });
            }
        });
    }

    /// The memory that it holds on this node. Pages that are yet to be read do not count.
    #[inline]
    pub fn held_bytes(&self) -> usize {
        let pair = |(key, value): &(Self, Self)| key.held_bytes() + value.held_bytes();
        match self {
            Self::Array(items) => items.iter().map(Self::held_bytes).sum(),
            Self::Keyed(pairs) => pairs.iter().map(pair).sum(),
            Self::Long(long) => long.pages.first_page_bytes() as usize,
            Self::Simple(text) | Self::Error(text) => size_of::<Self>() + text.len(),
            reply => reply.logical_bytes() as usize,
        }
    }

    /// Whether it is or contains a [`Reply::Long`].
    #[inline]
    pub fn has_long(&self) -> bool {
        match self {
            Self::Array(items) => items.iter().any(Self::has_long),
            Self::Keyed(pairs) => pairs.iter().any(|(_, value)| value.has_long()),
            reply => matches!(reply, Self::Long(_)),
        }
    }
}

/// The reply with `len` elements or pairs of bulks, encoded without an allocation or a reference count for each. `visit`
/// passes the bulks on, and returns whether it has them all at hand. `None` if not, or if the caller needs elements.
pub(super) fn encoded(
    state: &State<'_>,
    shape: Shape,
    len: u64,
    visit: impl FnOnce(&mut dyn FnMut(&[u8])) -> Result<bool, Abort>,
) -> Result<Option<Reply>, Abort> {
    debug_assert_ne!(
        shape,
        Shape::Pairs,
        "their encoding depends on the protocol"
    );
    if state.scope.paging != Paging::IfLong || len > WHOLE_MAX {
        return Ok(None);
    }
    let mut bulks = Vec::with_capacity(64 * len as usize);
    let is_whole = visit(&mut |bytes| frame::bulk(&mut bulks, bytes))?;
    Ok(is_whole.then_some(Reply::Encoded(shape, len as u32, bulks)))
}

impl Shape {
    pub(super) fn of(self, items: Vec<Reply>) -> Reply {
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

/// A [`Pager`] with the state that it reads.
pub trait Pages: MaybeSend + MaybeSync {
    fn next(&self) -> Pin<Box<dyn Task<Result<Vec<Reply>>> + '_>>;

    /// The size of the first page, if the command has read it into this node's memory.
    fn first_page_bytes(&self) -> u64 {
        0
    }
}

/// A reply whose pages are yet to be read. Clones share their position.
#[derive(Clone)]
pub struct Long {
    pub shape: Shape,
    pub len: usize,
    pub pages: Arc<dyn Pages>,
}

impl Long {
    /// The next page, if one is left.
    ///
    /// # Errors
    /// Those of storage: the reply cannot be completed.
    pub async fn next(&self) -> Result<Option<Vec<Reply>>> {
        Ok(Some(self.pages.next().await?).filter(|page| !page.is_empty()))
    }
}

impl fmt::Debug for Long {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} of {}", self.shape, self.len)
    }
}

impl PartialEq for Long {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.pages, &other.pages)
    }
}

impl Eq for Long {}
