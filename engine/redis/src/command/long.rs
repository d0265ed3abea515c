//! Replies that can be as large as a collection. They are read and sent page by page, from the state as it was when
//! the command ran, so that a client takes the memory of one page.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use super::{Encoder, Reply, State, Stop};
use crate::collection::{ByteString, Nodes};
use crate::frame;
use trilith_store::halt::Halt;
use trilith_store::{MaybeSend, MaybeSync, Result};

/// Replies with more elements than this are sent in pages.
const WHOLE_MAX: u64 = 2_000;
/// So are those that turn out to have more bytes than this.
const MAX_WHOLE_BYTES: u64 = 4 << 20;

/// The kind of [`Reply`] that the pages make up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// [`Reply::Array`].
    Array,
    /// [`Reply::Set`].
    Set,
    /// [`Reply::Map`]; in a page keys and values alternate.
    Map,
    /// [`Reply::Pairs`], likewise.
    Pairs,
}

/// Reads the next page, which is empty at the end. If it halts, the same page is read again.
pub trait ReadPage: FnMut(&dyn Nodes) -> Result<Vec<Reply>, Halt> + MaybeSend {}

impl<F: FnMut(&dyn Nodes) -> Result<Vec<Reply>, Halt> + MaybeSend> ReadPage for F {}

pub type Pager = Box<dyn ReadPage>;

/// A reply that a command has left to be read in pages.
pub struct Paged {
    pub shape: Shape,
    /// The number of elements, or of pairs.
    pub len: u64,
    pub pager: Pager,
}

/// Ends a command whose reply has `len` elements or pairs, which `pager` reads.
pub(super) fn reply(
    state: &mut State<'_>,
    shape: Shape,
    len: u64,
    mut pager: impl FnMut(&dyn Nodes) -> Result<Vec<Reply>, Halt> + Send + 'static,
) -> Result<Reply, Stop> {
    let streams = state.scope.streams;
    let (mut all, mut bytes) = (Vec::new(), 0);
    while !streams || (len <= WHOLE_MAX && bytes <= MAX_WHOLE_BYTES) {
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
    let pager = Box::new(move |nodes: &dyn Nodes| match all.is_empty() {
        true => pager(nodes),
        false => Ok(std::mem::take(&mut all)),
    });
    state.long = Some(Box::new(Paged { shape, len, pager }));
    Ok(Reply::Null)
}

/// Ends a command whose reply is a part of a string.
pub(super) fn bulk(
    state: &mut State<'_>,
    left: std::ops::Range<usize>,
    string: ByteString,
) -> Result<Reply, Stop> {
    Ok(Reply::Bulk(string.read(state, left)?))
}

/// The reply with `len` elements or pairs of bulks, encoded without an allocation or a reference count for each. `visit`
/// passes the bulks on, and returns whether it has them all at hand. `None` if not, or if the caller needs elements.
pub(super) fn encoded(
    state: &State<'_>,
    shape: Shape,
    len: u64,
    visit: impl FnOnce(&mut dyn FnMut(&[u8])) -> Result<bool, Halt>,
) -> Result<Option<Reply>, Halt> {
    debug_assert_ne!(
        shape,
        Shape::Pairs,
        "their encoding depends on the protocol"
    );
    if !state.scope.streams || len > WHOLE_MAX {
        return Ok(None);
    }
    let mut bulks = Vec::with_capacity(64 * len as usize);
    let is_whole = visit(&mut |bytes| frame::bulk(&mut bulks, bytes))?;
    Ok(is_whole.then_some(Reply::Encoded(shape, len as u32, bulks)))
}

impl Shape {
    fn of(self, items: Vec<Reply>) -> Reply {
        let pairs = |items: Vec<Reply>| {
            let (len, mut items) = (items.len() / 2, items.into_iter());
            let mut next = || items.next().unwrap_or(Reply::Null);
            (0..len).map(|_| (next(), next())).collect()
        };
        match self {
            Self::Array => Reply::Array(items),
            Self::Set => Reply::Set(items),
            Self::Map => Reply::Map(pairs(items)),
            Self::Pairs => Reply::Pairs(pairs(items)),
        }
    }
}

/// A page that is being read.
pub trait NextPage: Future<Output = Result<Vec<Reply>>> + MaybeSend {}

impl<F: Future<Output = Result<Vec<Reply>>> + MaybeSend> NextPage for F {}

/// A [`Pager`] with the state that it reads.
pub trait Pages: MaybeSend + MaybeSync {
    fn next(&self) -> Pin<Box<dyn NextPage + '_>>;
}

/// A reply whose pages are yet to be read. Clones share their position.
#[derive(Clone)]
pub struct Long {
    pub shape: Shape,
    pub len: usize,
    pub pages: Arc<dyn Pages>,
}

impl Long {
    /// Writes what comes before the first page.
    pub fn header(&self, out: &mut Encoder<'_>) {
        out.begin(self.shape, self.len);
    }

    /// The next page, if one is left.
    ///
    /// # Errors
    /// Those of storage: the reply cannot be completed.
    pub async fn next(&self) -> Result<Option<Vec<Reply>>> {
        Ok(Some(self.pages.next().await?).filter(|page| !page.is_empty()))
    }

    /// Writes a page.
    pub fn write(&self, page: &[Reply], out: &mut Encoder<'_>) {
        match self.shape {
            Shape::Pairs => page
                .chunks_exact(2)
                .for_each(|pair| out.pair(&pair[0], &pair[1])),
            _ => page.iter().for_each(|item| out.reply(item)),
        }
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
