//! Hashes, sets, lists, sorted sets, streams and long strings: how they lie in the store's records.
//!
//! A small collection is *packed* into its key's record. A *large* one has a header there, and its elements in *nodes*:
//! records of their own under the collection's id. A handle ([`Hash`](struct@Hash), [`Set`], [`List`], [`SortedSet`])
//! hides the difference. It reads through [`Nodes`], and keeps its changes until it is [saved](Collection::save).
//!
//! Every method that takes [`Nodes`] may halt: `Cold` if a node is not in memory, `Failed` if one is damaged,
//! `OverQuota` if the command takes too much memory. A read
//! can then be repeated on the same handle. After a write has halted, the handle must be dropped.
//!
//! | file | holds |
//! |---|---|
//! | `run` | entries one after another: the content of every packed record and node |
//! | `buffer`, `changed`, `journal` | a handle's changed nodes, and its changes as commands for the AOF |
//! | `overflow` | long keys and values, in nodes of their own |
//! | `table` | linear hashing: large hashes and sets, and a sorted set's index by member |
//! | `tree` | a B+ tree with a count per child |
//! | `deque` | a tree whose ends lie in the header: large lists, and a stream's entries |
//! | `pages`, `draft`, `map_draft` | reading and building a value that does not fit in memory |

mod buffer;
mod changed;
mod copy;
mod deque;
mod draft;
mod dump;
mod dump_string;
mod hash;
mod journal;
mod list;
mod map;
mod map_draft;
mod overflow;
mod pages;
mod paging;
mod picks;
mod records;
mod run;
mod score;
mod set;
mod sorted_set;
pub mod stream;
mod string;
mod table;
#[cfg(test)]
mod tests;
mod tree;
mod types;

use bytes::Bytes;

pub(crate) use buffer::detached_in;
pub use copy::copy;
pub use draft::Draft;
pub(crate) use draft::Fill;
pub(crate) use dump::{Dump, dump_fields};
pub use hash::{FieldSearch, Hash, LiveFields, PersistentFields, first_field_deadline};
pub use list::List;
pub use map_draft::{MapDraft, Merge};
pub use pages::{Page, ReadPages, pages};
pub use paging::Pager;
pub(crate) use paging::{PageByPage, split_off};
use paging::{Transient, page_len, take_page};
pub use picks::Picks;
pub(crate) use records::prefetch_nodes;
pub(crate) use score::Score;
pub use set::Set;
pub use sorted_set::SortedSet;
pub use stream::Stream;
pub use string::{ByteString, SHORT_STRING_BYTES};
pub use types::Type;

use trilith_store::Error;
use trilith_store::abort::Abort;
use trilith_store::codec::Decoder;

/// The sizes that a write aims at. They may differ from write to write; reads do not depend on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The longest packed record.
    pub packed_bytes: usize,
    /// The longest leaf of a tree. The sizes of the other nodes are fractions of it.
    pub node_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            packed_bytes: 4095,
            node_bytes: 1024,
        }
    }
}

impl Limits {
    /// About how many bytes one step of a long operation handles: 1 MiB by default.
    pub fn step_bytes(self) -> u64 {
        (self.node_bytes as u64).clamp(16, 1024).pow(2)
    }
}

/// Where a collection's key and nodes are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Home {
    /// The key's range.
    pub range: u16,
    /// The key's database.
    pub database: u8,
}

/// The address of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeKey {
    /// Where its collection is.
    pub home: Home,
    /// The collection's id.
    pub collection: u64,
    /// Its number in the collection. Numbers are sparse.
    /// They have 64 bits, because a busy queue would exhaust 32.
    pub node: u64,
}

impl NodeKey {
    /// The address in an internal key, if that is a node's.
    pub fn of(internal_key: &[u8]) -> Option<Self> {
        let (&[high, low, kind], numbers) = internal_key.split_first_chunk()?;
        let (&[collection, node], []) = numbers.as_chunks() else {
            return None;
        };
        Some(Self {
            home: Home {
                range: u16::from_be_bytes([high, low]),
                database: kind.checked_sub(64)?,
            },
            collection: u64::from_be_bytes(collection),
            node: u64::from_be_bytes(node),
        })
    }

    /// The internal keys of this node and of the later ones of its value.
    pub fn rest_of_value(self) -> trilith_store::Range {
        let end = Self {
            collection: self.collection + 1,
            node: 0,
            ..self
        };
        trilith_store::Range::between(&self.internal_key(), &end.internal_key())
    }

    /// The key of its record: range, 64 + database, collection and node, all big-endian.
    pub fn internal_key(&self) -> [u8; 19] {
        let mut key = [0; 19];
        key[..2].copy_from_slice(&self.home.range.to_be_bytes());
        key[2] = 64 | self.home.database;
        key[3..11].copy_from_slice(&self.collection.to_be_bytes());
        key[11..].copy_from_slice(&self.node.to_be_bytes());
        key
    }
}

/// The stored nodes of all collections.
pub trait Nodes {
    /// The bytes of a node that need not exist.
    ///
    /// # Errors
    /// `Cold` if it is not in memory.
    fn find(&self, key: NodeKey) -> Result<Option<Bytes>, Abort>;

    /// The bytes of a node.
    ///
    /// # Errors
    /// `Cold` if it is not in memory, `Failed` if it does not exist.
    fn node(&self, key: NodeKey) -> Result<Bytes, Abort> {
        self.find(key)?.ok_or_else(|| records::missing(key))
    }

    /// Announces that these nodes are about to be read, so that one halt loads them all.
    ///
    /// # Errors
    /// `Cold`, with all that are not in memory.
    fn prefetch(&self, keys: &[NodeKey]) -> Result<(), Abort>;

    /// As [`Self::find`], for a node that the caller only inspects. It is neither charged nor retained.
    ///
    /// # Errors
    /// As [`Self::find`].
    fn find_transient(&self, key: NodeKey) -> Result<Option<Bytes>, Abort> {
        self.find(key)
    }

    /// As [`Self::prefetch`], for [transient](Self::find_transient) nodes.
    ///
    /// # Errors
    /// As [`Self::prefetch`].
    fn prefetch_transient(&self, keys: &[NodeKey]) -> Result<(), Abort> {
        self.prefetch(keys)
    }

    /// Hints that two nodes are about to be read, so that their cache misses overlap. Nothing is loaded from disk.
    fn hint(&self, keys: [NodeKey; 2]) {
        let _ = keys;
    }

    /// Accounts for memory that a handle takes for decoded elements, changed nodes or its journal. Readers that go
    /// page by page have no limit.
    ///
    /// # Errors
    /// `OverQuota`.
    fn charge(&self, bytes: u64) -> Result<(), Abort> {
        let _ = bytes;
        Ok(())
    }
}

/// The [`Nodes`] for a handle that is new or packed, which reads none.
#[derive(Clone, Copy, Debug)]
pub struct NoNodes;

impl Nodes for NoNodes {
    fn find(&self, _: NodeKey) -> Result<Option<Bytes>, Abort> {
        Err(Damaged.into())
    }

    fn prefetch(&self, _: &[NodeKey]) -> Result<(), Abort> {
        Ok(())
    }
}

/// What a handle needs to know besides its record.
#[derive(Clone, Debug, Default)]
pub struct Context {
    /// The key, as the journal names it.
    pub key: Bytes,
    /// Where the nodes are.
    pub home: Home,
    /// The sizes that writes aim at.
    pub limits: Limits,
    /// Salts a new hash table.
    pub seed: u64,
    /// Whether changes are also written as commands for the AOF.
    pub journals: bool,
    /// Whether a stream is copied with [stand-ins](crate::archive::rdb::stream::StandIns), as it is from semantics 5 on.
    pub has_stand_ins: bool,
    /// Whether writes keep to the shapes from before semantics 4.
    pub is_legacy: bool,
}

/// The record of a collection's key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The packed elements, or the header.
    pub bytes: Bytes,
    /// Whether it is a header.
    pub is_large: bool,
}

impl Stored {
    /// The same header with another id.
    #[must_use]
    pub fn with_id(&self, id: u64) -> Self {
        let rest = self.bytes.get(size_of::<u64>()..).unwrap_or_default();
        Self {
            bytes: [&id.to_le_bytes(), rest].concat().into(),
            is_large: true,
        }
    }

    /// Whether this header equals another, apart from its count of changes.
    pub fn has_shape_of(&self, other: &[u8]) -> bool {
        let [this, other] = [&self.bytes[..], other].map(|header| {
            let mut decoder = Decoder::new(header);
            (decoder.u64(), decoder.varint().map(|_| decoder.rest()))
        });
        this == other
    }

    /// The size of the record and its nodes.
    pub fn total_bytes(&self) -> u64 {
        let header = self
            .is_large
            .then(|| buffer::Buffer::open(Context::default(), &self.bytes).ok())
            .flatten();
        self.bytes.len() as u64 + header.map_or(0, |(buffer, _)| buffer.node_bytes())
    }

    /// The id of a large collection.
    pub fn id(&self) -> Option<u64> {
        Decoder::new(&self.bytes).u64().filter(|_| self.is_large)
    }
}

/// Nodes by their numbers; `None` deletes one.
pub type NodeWrites = Vec<(u64, Option<Bytes>)>;

/// What a handle has to write. If the record's id is no longer the old one, all old nodes are garbage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Saved {
    /// The key's record; `None` if the collection is empty and the key goes.
    pub record: Option<Stored>,
    /// The changed nodes under the record's id, by ascending number.
    pub nodes: NodeWrites,
    /// The changes as RESP commands, if the context asked for them.
    pub journal: Vec<u8>,
    /// About the length of these commands, whether or not they were asked for.
    pub journal_bytes: usize,
}

/// How the elements of a collection depend on the time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Expiring {
    /// The number of those that are hidden because they have expired.
    pub expired: u64,
    /// The earliest deadline, passed or not; 0 for none.
    pub first_ms: u64,
    /// When the next one expires.
    pub next_ms: Option<u64>,
}

impl Expiring {
    /// Whether any elements are hidden.
    #[inline]
    pub fn has_expired(self) -> bool {
        self.expired > 0
    }
}

/// A handle of a collection.
pub trait Collection: Sized {
    /// The type of its key.
    const TYPE: Type;

    /// An empty collection.
    fn new(context: Context) -> Self;

    /// The collection with this record.
    ///
    /// # Errors
    /// `Failed`: the record is damaged.
    fn open(context: Context, stored: Stored) -> Result<Self, Abort>;

    /// Hides the elements that have expired by `now_ms`. Only the fields of a hash can expire.
    #[inline]
    fn hide_expired(&mut self, _nodes: &dyn Nodes, _now_ms: u64) -> Result<Expiring, Abort> {
        Ok(Expiring::default())
    }

    /// The number of elements.
    fn len(&self) -> u64;

    /// Whether there are no elements.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// About how many bytes its record and nodes have.
    fn bytes(&self) -> u64;

    /// Whether there is anything to save.
    fn is_changed(&self) -> bool;

    /// The records to write. Calls `new_id` if the collection is large and has no id yet.
    ///
    /// # Errors
    /// Those of `new_id`.
    fn save(self, new_id: &mut dyn FnMut() -> Result<u64, Abort>) -> Result<Saved, Abort>;
}

/// Frees a bounded part of what removals have detached from a collection. Its elements stay the same.
pub(crate) fn prune(
    of: Type,
    nodes: &dyn Nodes,
    context: Context,
    stored: Stored,
) -> Result<Saved, Abort> {
    let no_id = &mut || Err(Damaged.into());
    if of == Type::SortedSet {
        let mut set = SortedSet::open(context, stored)?;
        set.prune(nodes)?;
        return set.save(no_id);
    }
    let (mut buffer, body) = buffer::Buffer::open(context, &stored.bytes)?;
    tree::Tree::prune(nodes, &mut buffer)?;
    buffer.save_large(no_id, |header| header.extend_from_slice(body.rest()))
}

/// An end of an ordered collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// Rank 0: a list's left end, the lowest score.
    Front,
    /// The highest rank.
    Back,
}

/// Bytes that are not a valid record or node.
#[derive(Clone, Copy, Debug)]
struct Damaged;

impl From<Damaged> for Abort {
    #[cold]
    fn from(_: Damaged) -> Self {
        Error::corrupt("reading a collection", "a record or node is malformed").into()
    }
}
