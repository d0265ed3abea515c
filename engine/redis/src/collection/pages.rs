//! Reads a value of any type as a series of bounded pages, from which it can be rebuilt.

use bytes::Bytes;
use trilith_store::abort::Abort;

use super::{
    ByteString, Chunks, Collection, Context, End, Hash, List, Pager, Set, SortedSet, StoredValue,
    Stream, Type, page_len,
};
use crate::archive::rdb::{Piece, stream};

/// The memory overhead of each element.
const ITEM_OVERHEAD_BYTES: usize = 32;

/// A bounded portion of a value.
#[derive(Clone, Debug)]
pub enum Page {
    /// Bytes of a string.
    Bytes(Bytes),
    /// Elements of a collection; may be empty.
    Elements(Piece),
}

/// A closure that reads the next page, or `None` after the last. After an abort, the next call reads the same page.
pub trait ReadPages: FnMut(&dyn Chunks) -> Result<Option<Page>, Abort> + Send + Sync {}

impl<F: FnMut(&dyn Chunks) -> Result<Option<Page>, Abort> + Send + Sync> ReadPages for F {}

impl Page {
    /// Creates a page of `elements`, or returns `None` if there are none.
    pub(crate) fn from_elements<T>(piece: fn(Vec<T>) -> Piece, elements: Vec<T>) -> Option<Self> {
        (!elements.is_empty()).then(|| Self::Elements(piece(elements)))
    }

    /// The elements of a list, or the members of a set or sorted set.
    pub fn into_members(self) -> Vec<Bytes> {
        match self {
            Self::Elements(Piece::List(elements) | Piece::Set(elements)) => elements,
            Self::Elements(Piece::SortedSet(elements)) => {
                elements.into_iter().map(|(member, _)| member).collect()
            }
            _ => Vec::new(),
        }
    }

    /// The approximate memory needed to add this page to a value.
    pub fn memory_cost(&self) -> u64 {
        let size = |bytes: &Bytes| ITEM_OVERHEAD_BYTES + bytes.len();
        let bytes: usize = match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::Elements(Piece::List(elements) | Piece::Set(elements)) => {
                elements.iter().map(size).sum()
            }
            Self::Elements(Piece::SortedSet(elements)) => {
                elements.iter().map(|(member, _)| size(member)).sum()
            }
            Self::Elements(Piece::Hash(elements)) => elements
                .iter()
                .map(|field| size(&field.name) + size(&field.value))
                .sum(),
            Self::Elements(Piece::Stream(piece)) => match piece {
                stream::Piece::Entries(entries) => entries
                    .iter()
                    .flat_map(|entry| &entry.fields)
                    .map(size)
                    .sum(),
                // Each delivery may change another leaf of its group's tree.
                stream::Piece::Consumer {
                    group,
                    name,
                    pending,
                    ..
                } => group.len() + (1 + pending.len()) * (1024 + name.len()),
                stream::Piece::Group { name, .. } => name.len(),
                stream::Piece::Counters { .. }
                | stream::Piece::Delete { .. }
                | stream::Piece::Trim { .. } => 0,
            },
        };
        (ITEM_OVERHEAD_BYTES + bytes) as u64
    }
}

/// Returns a page reader for the value with this record.
///
/// # Errors
/// `Failed` if the record is corrupt.
pub fn pages(
    kind: Type,
    context: Context,
    stored: StoredValue,
) -> Result<Box<dyn ReadPages>, Abort> {
    let (mut remaining, mut pager) = (0..u64::MAX, Pager::BOUNDED);
    Ok(match kind {
        Type::String => {
            let string = ByteString::open(context, stored)?;
            let mut remaining = 0..string.size();
            Box::new(move |chunks: &dyn Chunks| {
                let bytes = string.page(chunks, &mut remaining)?;
                Ok((!bytes.is_empty()).then_some(Page::Bytes(bytes)))
            })
        }
        Type::List => {
            let list = List::open(context, stored)?;
            Box::new(move |chunks: &dyn Chunks| {
                let elements = list.page(chunks, &mut remaining, End::Front)?;
                Ok(Page::from_elements(Piece::List, elements))
            })
        }
        Type::Set => {
            let set = Set::open(context, stored)?;
            Box::new(move |chunks: &dyn Chunks| {
                let members = set.page(chunks, &mut pager)?;
                Ok(Page::from_elements(Piece::Set, members))
            })
        }
        Type::SortedSet => {
            let set = SortedSet::open(context, stored)?;
            Box::new(move |chunks: &dyn Chunks| {
                let members = set.page(chunks, &mut remaining, End::Front)?;
                Ok(Page::from_elements(Piece::SortedSet, members))
            })
        }
        Type::Hash => {
            let hash = Hash::open(context, stored)?;
            Box::new(move |chunks: &dyn Chunks| {
                let fields = hash.page_with_deadlines(chunks, &mut pager)?;
                Ok(Page::from_elements(Piece::Hash, fields))
            })
        }
        Type::Stream => {
            let (stream, mut next) = (Stream::open(context, stored)?, Default::default());
            let len = page_len(stream.bytes(), stream.len());
            Box::new(move |chunks: &dyn Chunks| {
                let piece = stream.read_piece(chunks, &mut next, len)?;
                Ok(piece.map(Piece::Stream).map(Page::Elements))
            })
        }
    })
}
