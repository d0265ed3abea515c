//! The storage layout of hashes, sets, lists, sorted sets, streams and long strings.
//!
//! A small collection is *packed* into its key's record. A *large* one has a header there, and its elements in *chunks*:
//! separate records under the collection's id. A handle ([`Hash`](struct@Hash), [`Set`], [`List`], [`SortedSet`]) hides the
//! difference. It reads through [`Chunks`], and buffers its changes until it is [saved](Collection::save).
//!
//! Every method that takes [`Chunks`] may abort: `CacheMiss` if a chunk is not in memory, `Failed` if one is corrupt,
//! `OverQuota` if the command exceeds its memory quota. A read can be retried on the same handle; after an aborted write,
//! the handle must be dropped.
//!
//! | file | contents |
//! |---|---|
//! | `run` | a sequence of entries: the content of every packed record and chunk |
//! | `buffer`, `changed`, `journal` | a handle's modified chunks, and its changes as commands for the AOF |
//! | `overflow` | long keys and values, in separate chunks |
//! | `table` | linear hashing: large hashes and sets, and a sorted set's index by member |
//! | `tree` | a B+ tree with a count per child |
//! | `deque` | a tree whose ends are stored in the header: large lists, and a stream's entries |
//! | `pages`, `builder`, `map_builder` | reading and building a value that does not fit in memory |

mod buffer;
mod builder;
mod changed;
mod copy;
mod deque;
mod dump;
mod dump_string;
mod hash;
mod journal;
mod list;
mod map;
mod map_builder;
mod overflow;
mod pages;
mod paging;
mod records;
mod run;
mod sampling;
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

pub(crate) use buffer::parse_detached;
pub(crate) use builder::AppendPage;
pub use builder::ValueBuilder;
pub use copy::copy;
pub(crate) use dump::{Dump, dump_fields};
pub use hash::{FieldSearch, Hash, LiveFields, PersistentFields, first_field_deadline};
pub use list::List;
pub use map_builder::{MapBuilder, Merge};
pub use pages::{Page, ReadPages, pages};
pub use paging::Pager;
pub(crate) use paging::{PagedChunks, split_off};
use paging::{TransientChunks, page_len, take_page};
pub(crate) use records::prefetch_chunks;
pub use sampling::Sampling;
pub(crate) use score::Score;
pub use set::Set;
pub use sorted_set::SortedSet;
pub use stream::Stream;
pub use string::{ByteString, SHORT_STRING_BYTES};
pub use types::Type;

use trilith_store::Error;
use trilith_store::abort::Abort;
use trilith_store::codec::Decoder;

/// Keys with their values.
type Pairs = Vec<(Bytes, Bytes)>;

/// Target sizes for writes. They may differ from write to write; reads do not depend on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum size of a packed record.
    pub packed_bytes: usize,
    /// The maximum size of a tree's leaf chunk. The sizes of other chunks are fractions of it.
    pub chunk_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            packed_bytes: 4095,
            chunk_bytes: 1024,
        }
    }
}

impl Limits {
    /// The approximate number of bytes that one increment of a long operation processes: 1 MiB by default.
    pub fn increment_bytes(self) -> u64 {
        (self.chunk_bytes as u64).clamp(16, 1024).pow(2)
    }
}

/// The range and database that contain a key and its chunks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Namespace {
    /// The key's range.
    pub range: u16,
    /// The key's database.
    pub database: u8,
}

/// The address of a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChunkKey {
    /// The collection's range and database.
    pub namespace: Namespace,
    /// The collection's id.
    pub collection: u64,
    /// The chunk's number within the collection. Numbers are sparse, and have 64 bits because a busy queue would exhaust
    /// 32.
    pub chunk: u64,
}

impl ChunkKey {
    /// Parses an internal key. Returns `None` if it is not a chunk's key.
    pub fn parse(internal_key: &[u8]) -> Option<Self> {
        let (&[high, low, kind], numbers) = internal_key.split_first_chunk()?;
        let (&[collection, chunk], []) = numbers.as_chunks() else {
            return None;
        };
        Some(Self {
            namespace: Namespace {
                range: u16::from_be_bytes([high, low]),
                database: kind.checked_sub(64)?,
            },
            collection: u64::from_be_bytes(collection),
            chunk: u64::from_be_bytes(chunk),
        })
    }

    /// The range of internal keys from this chunk to the last chunk of the same value.
    pub fn rest_of_value(self) -> trilith_store::Range {
        let end = Self {
            collection: self.collection + 1,
            chunk: 0,
            ..self
        };
        trilith_store::Range::between(&self.internal_key(), &end.internal_key())
    }

    /// Encodes the key of the chunk's record: range, 64 + database, collection and chunk number, all big-endian.
    pub fn internal_key(&self) -> [u8; 19] {
        let mut key = [0; 19];
        key[..2].copy_from_slice(&self.namespace.range.to_be_bytes());
        key[2] = 64 | self.namespace.database;
        key[3..11].copy_from_slice(&self.collection.to_be_bytes());
        key[11..].copy_from_slice(&self.chunk.to_be_bytes());
        key
    }
}

/// Read access to the stored chunks of all collections. A read aborts with `CacheMiss` if its chunk is not in memory.
pub trait Chunks {
    /// Reads a chunk, or returns `None` if it does not exist.
    fn find(&self, key: ChunkKey) -> Result<Option<Bytes>, Abort>;

    /// Reads a chunk that must exist. Aborts with `Failed` if it does not.
    fn chunk(&self, key: ChunkKey) -> Result<Bytes, Abort> {
        self.find(key)?.ok_or_else(|| records::missing_chunk(key))
    }

    /// Declares that these chunks are about to be read, so that a single `CacheMiss` lists all that are not in memory.
    fn prefetch(&self, keys: &[ChunkKey]) -> Result<(), Abort>;

    /// Like [`Self::find`], for a chunk that the caller only inspects. The chunk is neither charged to the quota nor
    /// retained.
    fn find_transient(&self, key: ChunkKey) -> Result<Option<Bytes>, Abort> {
        self.find(key)
    }

    /// Like [`Self::prefetch`], for [transient](Self::find_transient) reads.
    fn prefetch_transient(&self, keys: &[ChunkKey]) -> Result<(), Abort> {
        self.prefetch(keys)
    }

    /// Hints that these chunks are about to be read, so that their CPU cache misses overlap. Nothing is loaded from disk.
    fn hint(&self, _keys: &[ChunkKey]) {}

    /// Charges a handle's memory (decoded elements, modified chunks or journal) to the quota. Paged readers have no quota.
    ///
    /// # Errors
    /// `OverQuota`.
    fn charge(&self, _bytes: u64) -> Result<(), Abort> {
        Ok(())
    }
}

/// The [`Chunks`] for a new or packed collection, which has no stored chunks.
#[derive(Clone, Copy, Debug)]
pub struct NoChunks;

impl Chunks for NoChunks {
    fn find(&self, _: ChunkKey) -> Result<Option<Bytes>, Abort> {
        Err(Corrupt.into())
    }

    fn prefetch(&self, _: &[ChunkKey]) -> Result<(), Abort> {
        Ok(())
    }
}

/// The parameters that a handle needs besides its record.
#[derive(Clone, Debug, Default)]
pub struct Context {
    /// The key name to use in the journal.
    pub key: Bytes,
    /// The range and database of the chunks.
    pub namespace: Namespace,
    /// Target sizes for writes.
    pub limits: Limits,
    /// The hash seed for a new hash table.
    pub seed: u64,
    /// Whether changes are also written as commands for the AOF.
    pub has_journal: bool,
    /// Whether a stream is copied with [dummy entries](crate::archive::rdb::stream::DummyEntries), as from semantics 5 on.
    pub has_dummy_entries: bool,
    /// Whether writes use the layouts from before semantics 4.
    pub is_legacy: bool,
}

impl Context {
    /// Returns the context for reading a collection in `namespace`.
    pub(crate) fn in_namespace(namespace: Namespace) -> Self {
        Self {
            namespace,
            ..Self::default()
        }
    }
}

/// The record of a collection's key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredValue {
    /// The packed elements, or the header.
    pub bytes: Bytes,
    /// Whether `bytes` is a header.
    pub is_large: bool,
}

impl StoredValue {
    /// Returns a copy of this header with another collection id.
    #[must_use]
    pub fn with_id(&self, id: u64) -> Self {
        let rest = self.bytes.get(size_of::<u64>()..).unwrap_or_default();
        Self {
            bytes: [&id.to_le_bytes(), rest].concat().into(),
            is_large: true,
        }
    }

    /// Whether this header equals `other`, ignoring the change counter.
    pub fn eq_ignoring_changes(&self, other: &[u8]) -> bool {
        let [this, other] = [&self.bytes[..], other].map(|header| {
            let mut decoder = Decoder::new(header);
            (decoder.u64(), decoder.varint().map(|_| decoder.rest()))
        });
        this == other
    }

    /// The size of the record and its chunks.
    pub fn total_bytes(&self) -> u64 {
        let open = || buffer::Buffer::open(Context::default(), &self.bytes).ok();
        let header = self.is_large.then(open).flatten();
        self.bytes.len() as u64 + header.map_or(0, |(buffer, _)| buffer.chunk_bytes())
    }

    /// The id of a large collection.
    pub fn id(&self) -> Option<u64> {
        Decoder::new(&self.bytes).u64().filter(|_| self.is_large)
    }
}

/// Chunk writes by chunk number; `None` is a deletion.
pub type ChunkWrites = Vec<(u64, Option<Bytes>)>;

/// The writes that saving a handle produces. If the record's id has changed, all chunks under the old id are garbage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SavedChanges {
    /// The key's record; `None` if the collection is empty and the key must be deleted.
    pub record: Option<StoredValue>,
    /// The modified chunks under the record's id, in ascending order of number.
    pub chunks: ChunkWrites,
    /// The changes as RESP commands, if the context enables the journal.
    pub journal: Vec<u8>,
    /// The approximate size of the journal, computed even if it is disabled.
    pub journal_bytes: usize,
}

/// The expiry status of a collection's elements.
#[derive(Clone, Copy, Debug, Default)]
pub struct ElementExpiry {
    /// The number of elements that are hidden because they have expired.
    pub expired_len: u64,
    /// The earliest deadline, even if it has passed; 0 for none.
    pub first_ms: u64,
    /// The earliest deadline that has not passed.
    pub next_ms: Option<u64>,
}

impl ElementExpiry {
    /// Whether any elements have expired and are hidden.
    #[inline]
    pub fn has_expired(self) -> bool {
        self.expired_len > 0
    }
}

/// A handle for reading and modifying a collection.
pub trait Collection: Sized {
    /// The Redis type of the collection.
    const TYPE: Type;

    /// Creates an empty collection.
    fn new(context: Context) -> Self;

    /// Opens a collection from its key's record.
    ///
    /// # Errors
    /// `Failed` if the record is corrupt.
    fn open(context: Context, stored: StoredValue) -> Result<Self, Abort>;

    /// Hides the elements that have expired by `now_ms`. Only the fields of a hash can expire.
    #[inline]
    fn hide_expired(&mut self, _chunks: &dyn Chunks, _now_ms: u64) -> Result<ElementExpiry, Abort> {
        Ok(ElementExpiry::default())
    }

    /// The number of elements.
    fn len(&self) -> u64;

    /// Whether there are no elements.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The approximate total size of the collection's record and chunks.
    fn bytes(&self) -> u64;

    /// Whether there are unsaved changes.
    fn is_changed(&self) -> bool;

    /// Returns the records to write. Calls `new_id` if the collection is large and has no id yet.
    fn save(self, new_id: &mut dyn FnMut() -> Result<u64, Abort>) -> Result<SavedChanges, Abort>;
}

/// Frees a bounded part of the subtrees that removals have detached from a collection. Its elements do not change.
pub(crate) fn prune(
    kind: Type,
    chunks: &dyn Chunks,
    context: Context,
    stored: StoredValue,
) -> Result<SavedChanges, Abort> {
    let no_id = &mut || Err(Corrupt.into());
    if kind == Type::SortedSet {
        let mut set = SortedSet::open(context, stored)?;
        set.prune(chunks)?;
        return set.save(no_id);
    }
    let (mut buffer, body) = buffer::Buffer::open(context, &stored.bytes)?;
    tree::Tree::prune(chunks, &mut buffer)?;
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

/// The error for a malformed record or chunk.
#[derive(Clone, Copy, Debug)]
struct Corrupt;

impl From<Corrupt> for Abort {
    #[cold]
    fn from(_: Corrupt) -> Self {
        Error::corrupt("reading a collection", "a record or chunk is malformed").into()
    }
}
