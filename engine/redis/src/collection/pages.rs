//! Reads a value of any type as a series of bounded pages, from which it can be built again.

use bytes::Bytes;
use trilith_store::abort::Abort;

use super::{
    ByteString, Collection, Context, End, Hash, List, Nodes, Pager, Set, SortedSet, Stored, Stream,
    Type, page_len,
};
use crate::archive::rdb::{Piece, stream};

/// What an element takes in memory besides its bytes.
const ITEM_BYTES: usize = 32;

/// The next part of a value.
#[derive(Clone, Debug)]
pub enum Page {
    /// Bytes of a string.
    Bytes(Bytes),
    /// Elements of a collection. There may be none.
    Elements(Piece),
}

/// Reads the next page; `None` after the last. If it halts, the same page is read again.
pub trait ReadPages: FnMut(&dyn Nodes) -> Result<Option<Page>, Abort> + Send + Sync {}

impl<F: FnMut(&dyn Nodes) -> Result<Option<Page>, Abort> + Send + Sync> ReadPages for F {}

impl Page {
    /// The page with these elements, unless there are none.
    pub(crate) fn of<T>(piece: fn(Vec<T>) -> Piece, elements: Vec<T>) -> Option<Self> {
        (!elements.is_empty()).then(|| Self::Elements(piece(elements)))
    }

    /// The elements of a list, or the members of a set or sorted set.
    pub fn into_members(self) -> Vec<Bytes> {
        match self {
            Self::Elements(Piece::List(all) | Piece::Set(all)) => all,
            Self::Elements(Piece::SortedSet(all)) => {
                all.into_iter().map(|(member, _)| member).collect()
            }
            _ => Vec::new(),
        }
    }

    /// About how much memory it takes to add it to a value.
    pub fn cost(&self) -> u64 {
        let size = |bytes: &Bytes| ITEM_BYTES + bytes.len();
        let bytes: usize = match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::Elements(Piece::List(all) | Piece::Set(all)) => all.iter().map(size).sum(),
            Self::Elements(Piece::SortedSet(all)) => {
                all.iter().map(|(member, _)| size(member)).sum()
            }
            Self::Elements(Piece::Hash(all)) => all
                .iter()
                .map(|field| size(&field.name) + size(&field.value))
                .sum(),
            Self::Elements(Piece::Stream(piece)) => match piece {
                stream::Piece::Entries(all) => {
                    all.iter().flat_map(|entry| &entry.fields).map(size).sum()
                }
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
        (ITEM_BYTES + bytes) as u64
    }
}

/// The pages of the value with this record.
///
/// # Errors
/// `Failed`: the record is damaged.
pub fn pages(of: Type, context: Context, stored: Stored) -> Result<Box<dyn ReadPages>, Abort> {
    let (mut left, mut pager) = (0..u64::MAX, Pager::BOUNDED);
    Ok(match of {
        Type::String => {
            let string = ByteString::open(context, stored)?;
            let mut left = 0..string.size();
            Box::new(move |nodes: &dyn Nodes| {
                let bytes = string.page(nodes, &mut left)?;
                Ok((!bytes.is_empty()).then_some(Page::Bytes(bytes)))
            })
        }
        Type::List => {
            let list = List::open(context, stored)?;
            Box::new(move |nodes: &dyn Nodes| {
                Ok(Page::of(
                    Piece::List,
                    list.page(nodes, &mut left, End::Front)?,
                ))
            })
        }
        Type::Set => {
            let set = Set::open(context, stored)?;
            Box::new(move |nodes: &dyn Nodes| {
                Ok(Page::of(Piece::Set, set.page(nodes, &mut pager)?))
            })
        }
        Type::SortedSet => {
            let set = SortedSet::open(context, stored)?;
            Box::new(move |nodes: &dyn Nodes| {
                Ok(Page::of(
                    Piece::SortedSet,
                    set.page(nodes, &mut left, End::Front)?,
                ))
            })
        }
        Type::Hash => {
            let hash = Hash::open(context, stored)?;
            Box::new(move |nodes: &dyn Nodes| {
                Ok(Page::of(
                    Piece::Hash,
                    hash.page_of_fields(nodes, &mut pager)?,
                ))
            })
        }
        Type::Stream => {
            let (stream, mut next) = (Stream::open(context, stored)?, Default::default());
            let len = page_len(stream.bytes(), stream.len());
            Box::new(move |nodes: &dyn Nodes| {
                Ok(stream
                    .piece(nodes, &mut next, len)?
                    .map(Piece::Stream)
                    .map(Page::Elements))
            })
        }
    })
}
