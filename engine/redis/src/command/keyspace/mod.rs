//! The layout of internal keys in a server's store. All numbers are big-endian.
//!
//! ```text
//! range u16 · 2·db     · key                 the key's record: a string, a packed collection, or a large value's header
//! range u16 · 2·db + 1 · deadline u64 · key  the deadline index; the value is empty
//! range u16 · 32                             the range's metadata record
//! range u16 · 33       · db u8 · id u64      marks a large collection as garbage; the value is the next chunk to sweep
//! range u16 · 34       · db u8 · key         marks a key that may have detached subtrees to prune; the value is empty
//! range u16 · 48 + db  · deadline u64 · key  the field deadline index (a hash's earliest one); the value is empty
//! range u16 · 64 + db  · id u64 · chunk u64  a chunk of a large collection
//! ```
//!
//! A range is contiguous, so that its snapshot is one scan and dropping it is one range delete. The deadline index lists
//! expired keys in time order, however many there are.

pub(crate) mod bulk;
pub(crate) mod data_size;
pub(crate) mod events;
pub(crate) mod expiring_hashes;
pub(crate) mod range_meta;

use std::ops::Deref;

use bytes::Bytes;

use crate::Mode;
use crate::collection::{ChunkKey, Namespace};
use crate::slot::{RANGE_COUNT, range_of_slot};
use trilith_store::ranges::Span;
use trilith_store::record::hash_key;

/// The number of databases.
pub const DATABASES: u8 = 16;

const RANGE_META: u8 = 2 * DATABASES;
const GARBAGE: u8 = RANGE_META + 1;
const PRUNING: u8 = RANGE_META + 2;
const FIELD_DEADLINES: u8 = 48;
const CHUNKS: u8 = 64;

/// The length of the prefix before a user key: the range and the kind byte.
pub const PREFIX_BYTES: usize = 3;
/// The length of the prefix before a user key in the deadline index.
pub const DEADLINE_PREFIX_BYTES: usize = PREFIX_BYTES + 8;

/// Internal keys up to this length need no allocation.
const MAX_INLINE_BYTES: usize = 94;
/// Longer keys are not prefetched, because hashing them twice costs more than the prefetch saves.
pub const MAX_PREFETCHED_KEY_BYTES: usize = 256;

/// The inclusive start and exclusive end of the internal keys of one kind.
pub type KeyBounds = ([u8; PREFIX_BYTES], [u8; PREFIX_BYTES]);

/// An internal key that ends in a user key.
pub enum InternalKey {
    Inline(u8, [u8; MAX_INLINE_BYTES]),
    Heap(Vec<u8>),
}

impl InternalKey {
    pub(super) const EMPTY: Self = Self::Inline(0, [0; MAX_INLINE_BYTES]);

    fn new<const PREFIX: usize>(prefix: [u8; PREFIX], key: &[u8]) -> Self {
        let mut this = Self::EMPTY;
        this.fill(prefix, key);
        this
    }

    #[inline]
    fn fill<const PREFIX: usize>(&mut self, prefix: [u8; PREFIX], key: &[u8]) {
        let end = PREFIX + key.len();
        match self {
            Self::Inline(len, bytes) if end <= MAX_INLINE_BYTES => {
                *len = end as u8;
                bytes[..PREFIX].copy_from_slice(&prefix);
                bytes[PREFIX..end].copy_from_slice(key);
            }
            _ => *self = Self::Heap([&prefix, key].concat()),
        }
    }

    /// An in-place [`internal_key`] for hot paths: moving bytes that were just written stalls the CPU.
    #[inline]
    pub(super) fn set(&mut self, namespace: Namespace, key: &[u8]) -> &[u8] {
        self.fill(prefix(namespace.range, 2 * namespace.database), key);
        self
    }
}

impl Deref for InternalKey {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::Inline(len, bytes) => &bytes[..usize::from(*len)],
            Self::Heap(bytes) => bytes,
        }
    }
}

fn prefix(range: u16, kind: u8) -> [u8; PREFIX_BYTES] {
    let [high, low] = range.to_be_bytes();
    [high, low, kind]
}

fn bounds(range: u16, kind: u8) -> KeyBounds {
    (prefix(range, kind), prefix(range, kind + 1))
}

impl Mode {
    /// Returns the namespace (range and database) that stores `key`.
    #[inline]
    pub fn namespace_of(self, database: u8, key: &[u8]) -> Namespace {
        let range = range_of_slot(self.slot_of(key));
        Namespace { range, database }
    }
}

/// The internal key of a key's record.
#[inline]
pub fn internal_key(namespace: Namespace, key: &[u8]) -> InternalKey {
    InternalKey::new(prefix(namespace.range, 2 * namespace.database), key)
}

/// Returns the hash for prefetching a key's record, or `None` for a long key.
pub fn prefetch_hash(namespace: Namespace, key: &[u8]) -> Option<u64> {
    let mut record_key = InternalKey::EMPTY;
    (key.len() <= MAX_PREFETCHED_KEY_BYTES).then(|| hash_key(record_key.set(namespace, key)))
}

/// Returns the deadline index key for `key` and `deadline_ms`.
pub(super) fn deadline_key(namespace: Namespace, key: &[u8], deadline_ms: u64) -> InternalKey {
    index_key(deadline_index_bounds(namespace), key, deadline_ms)
}

/// Returns the field deadline index key for the hash `key`, whose earliest field deadline is `deadline_ms`.
pub(super) fn field_deadline_key(
    namespace: Namespace,
    key: &[u8],
    deadline_ms: u64,
) -> InternalKey {
    index_key(field_deadline_index_bounds(namespace), key, deadline_ms)
}

/// Splits a field deadline index key into its database and user key. Returns `None` for any other internal key.
#[inline]
pub(super) fn split_field_deadline(record_key: &[u8]) -> Option<(u8, &[u8])> {
    let database = record_key.get(2)?.checked_sub(FIELD_DEADLINES)?;
    (database < DATABASES).then_some((database, record_key.get(DEADLINE_PREFIX_BYTES..)?))
}

fn index_key((prefix, _): KeyBounds, key: &[u8], deadline_ms: u64) -> InternalKey {
    let mut full_prefix = [0; DEADLINE_PREFIX_BYTES];
    full_prefix[..PREFIX_BYTES].copy_from_slice(&prefix);
    full_prefix[PREFIX_BYTES..].copy_from_slice(&deadline_ms.to_be_bytes());
    InternalKey::new(full_prefix, key)
}

/// The internal key of a range's [`RangeMeta`](super::RangeMeta).
pub fn range_meta_key(range: u16) -> [u8; PREFIX_BYTES] {
    prefix(range, RANGE_META)
}

/// Returns the internal key of a collection's garbage marker.
pub(super) fn garbage_key(namespace: Namespace, collection: u64) -> Vec<u8> {
    marker_key(namespace, GARBAGE, &collection.to_be_bytes())
}

fn marker_key(namespace: Namespace, kind: u8, suffix: &[u8]) -> Vec<u8> {
    let prefix = prefix(namespace.range, kind);
    [&prefix[..], &[namespace.database], suffix].concat()
}

/// Decodes a garbage marker into the next chunk to sweep.
pub fn split_garbage(key: &[u8], value: &[u8]) -> Option<ChunkKey> {
    let (&[high, low, _, database], collection) = key.split_first_chunk()?;
    let range = u16::from_be_bytes([high, low]);
    Some(ChunkKey {
        namespace: Namespace { range, database },
        collection: u64::from_be_bytes(collection.try_into().ok()?),
        chunk: u64::from_be_bytes(value.try_into().ok()?),
    })
}

/// Returns the bounds of a namespace's key records.
pub fn key_record_bounds(namespace: Namespace) -> KeyBounds {
    bounds(namespace.range, 2 * namespace.database)
}

/// Returns the bounds of a namespace's deadline index.
pub fn deadline_index_bounds(namespace: Namespace) -> KeyBounds {
    bounds(namespace.range, 2 * namespace.database + 1)
}

/// Returns the bounds of a namespace's field deadline index.
pub fn field_deadline_index_bounds(namespace: Namespace) -> KeyBounds {
    bounds(namespace.range, FIELD_DEADLINES + namespace.database)
}

/// Returns the bounds of a namespace's chunks.
pub(super) fn chunk_bounds(namespace: Namespace) -> KeyBounds {
    bounds(namespace.range, CHUNKS + namespace.database)
}

pub(super) fn is_chunk_key(record_key: &[u8]) -> bool {
    record_key.get(2).is_some_and(|&kind| kind >= CHUNKS)
}

/// Returns the internal key of the marker for a key that must be pruned.
pub(super) fn pruning_key(namespace: Namespace, key: &[u8]) -> Vec<u8> {
    marker_key(namespace, PRUNING, key)
}

/// Returns the bounds of a range's pruning markers. The database and the user key follow the prefix.
pub fn pruning_marker_bounds(range: u16) -> KeyBounds {
    bounds(range, PRUNING)
}

/// Returns the bounds of a range's garbage markers.
pub fn garbage_marker_bounds(range: u16) -> KeyBounds {
    bounds(range, GARBAGE)
}

/// The two-byte prefix of each range, followed by the end of the last range.
static RANGE_PREFIXES: [[u8; 2]; RANGE_COUNT as usize + 1] = {
    let mut starts = [[0; 2]; RANGE_COUNT as usize + 1];
    let mut range = 0;
    while range <= RANGE_COUNT {
        starts[range as usize] = range.to_be_bytes();
        range += 1;
    }
    starts
};

/// Returns the span of a range's internal keys. Records that belong to no range sort after all ranges.
pub fn span_of(range: u32) -> Span {
    match RANGE_PREFIXES.get(range as usize..).unwrap_or_default() {
        [start, end, ..] => Span {
            start: Bytes::from_static(start),
            end: Some(Bytes::from_static(end)),
        },
        _ => Span {
            start: Bytes::from_static(&[0xff, 0xff]),
            end: None,
        },
    }
}

/// Splits a deadline index key into its deadline and user key.
pub fn split_deadline(record_key: &[u8]) -> Option<(u64, &[u8])> {
    let (prefix, key) = record_key.split_at_checked(DEADLINE_PREFIX_BYTES)?;
    let deadline = prefix[PREFIX_BYTES..].try_into().ok()?;
    Some((u64::from_be_bytes(deadline), key))
}

/// The kind of an internal key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InternalKeyKind {
    /// A user key's record.
    Key,
    /// An entry in the deadline index.
    Deadline,
}

/// Returns the kind of an internal key, or `None` if it is neither a key's record nor a deadline index entry.
pub fn internal_key_kind(record_key: &[u8]) -> Option<InternalKeyKind> {
    let &[high, low, kind] = record_key.first_chunk()?;
    let has_user_key = u16::from_be_bytes([high, low]) < RANGE_COUNT && kind < RANGE_META;
    has_user_key.then_some(match kind % 2 {
        0 => InternalKeyKind::Key,
        _ => InternalKeyKind::Deadline,
    })
}

/// Splits the internal key of a key's record into its database and user key. Returns `None` for any other internal key.
pub(crate) fn split_key(record_key: &[u8]) -> Option<(u8, &[u8])> {
    let (&[.., kind], key) = record_key.split_first_chunk::<PREFIX_BYTES>()?;
    (internal_key_kind(record_key)? == InternalKeyKind::Key).then_some((kind / 2, key))
}
