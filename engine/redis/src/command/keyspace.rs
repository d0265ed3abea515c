//! How a node's store orders its keys. All numbers are big-endian.
//!
//! ```text
//! range u16 · 2·db     · key                 the key's record: a string, a packed collection, or a large one's header
//! range u16 · 2·db + 1 · deadline u64 · key  an empty value: the key expires then
//! range u16 · 32                             the range's census
//! range u16 · 33       · db u8 · id u64      a large collection that is garbage; the value is its next node to sweep
//! range u16 · 34       · db u8 · key         an empty value: the key may have detached subtrees to prune
//! range u16 · 48 + db  · deadline u64 · key  an empty value: the first field of the key's hash expires then
//! range u16 · 64 + db  · id u64 · node u64   a node of a large collection
//! ```
//!
//! A range is contiguous, so that its snapshot is one scan and dropping it is one range delete. The second kind lists
//! expired keys in order of time, however many there are.

use std::ops::Deref;

use bytes::Bytes;

use crate::Mode;
use crate::collection::{Home, NodeKey};
use crate::slot::{RANGE_COUNT, range_of_slot};
use trilith_store::ranges::Span;
use trilith_store::record::hash_key;

/// The number of databases.
pub const DATABASES: u8 = 16;

const CENSUS: u8 = 2 * DATABASES;
const GARBAGE: u8 = CENSUS + 1;
const PRUNING: u8 = CENSUS + 2;
const FIELD_DEADLINES: u8 = 48;
const NODES: u8 = 64;

/// Bytes in front of a key.
pub const PREFIX_BYTES: usize = 3;
/// Bytes in front of a key in the index of deadlines.
pub const DEADLINE_PREFIX_BYTES: usize = PREFIX_BYTES + 8;

/// Internal keys up to this length need no allocation.
const INLINE_BYTES: usize = 94;
/// Hashing a longer key twice takes more time than its prefetch saves.
pub const MAX_PREFETCHED_KEY_BYTES: usize = 256;

/// The first internal key of some kind, and the first that is not.
pub type Bounds = ([u8; PREFIX_BYTES], [u8; PREFIX_BYTES]);

/// An internal key that ends in a client's key.
pub enum InternalKey {
    Inline(u8, [u8; INLINE_BYTES]),
    Long(Vec<u8>),
}

impl InternalKey {
    pub(super) const EMPTY: Self = Self::Inline(0, [0; INLINE_BYTES]);

    fn new<const PREFIX: usize>(prefix: [u8; PREFIX], key: &[u8]) -> Self {
        let mut this = Self::EMPTY;
        this.fill(prefix, key);
        this
    }

    #[inline]
    fn fill<const PREFIX: usize>(&mut self, prefix: [u8; PREFIX], key: &[u8]) {
        let end = PREFIX + key.len();
        match self {
            Self::Inline(len, bytes) if end <= INLINE_BYTES => {
                *len = end as u8;
                bytes[..PREFIX].copy_from_slice(&prefix);
                bytes[PREFIX..end].copy_from_slice(key);
            }
            _ => *self = Self::Long([&prefix, key].concat()),
        }
    }

    /// [`internal_key`] in place, for hot paths: moving bytes that were just written stalls the processor.
    #[inline]
    pub(super) fn set(&mut self, home: Home, key: &[u8]) -> &[u8] {
        self.fill(prefix(home.range, 2 * home.database), key);
        self
    }
}

impl Deref for InternalKey {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::Inline(len, bytes) => &bytes[..usize::from(*len)],
            Self::Long(bytes) => bytes,
        }
    }
}

fn prefix(range: u16, kind: u8) -> [u8; PREFIX_BYTES] {
    let [high, low] = range.to_be_bytes();
    [high, low, kind]
}

fn bounds(range: u16, kind: u8) -> Bounds {
    (prefix(range, kind), prefix(range, kind + 1))
}

impl Mode {
    /// Where a key of a database is stored.
    #[inline]
    pub fn home_of(self, database: u8, key: &[u8]) -> Home {
        let range = range_of_slot(self.slot_of(key));
        Home { range, database }
    }
}

/// The internal key of a key's record.
#[inline]
pub fn internal_key(home: Home, key: &[u8]) -> InternalKey {
    InternalKey::new(prefix(home.range, 2 * home.database), key)
}

/// The hash by which a key's record is prefetched. `None` for a long key.
pub fn prefetch_hash(home: Home, key: &[u8]) -> Option<u64> {
    let mut place = InternalKey::EMPTY;
    (key.len() <= MAX_PREFETCHED_KEY_BYTES).then(|| hash_key(place.set(home, key)))
}

/// The internal key of the entry that `key` expires at `deadline_ms`.
pub(super) fn deadline_key(home: Home, key: &[u8], deadline_ms: u64) -> InternalKey {
    index_key(deadlines_of(home), key, deadline_ms)
}

/// The internal key of the entry that the first field of `key` expires at `deadline_ms`.
pub(super) fn field_deadline_key(home: Home, key: &[u8], deadline_ms: u64) -> InternalKey {
    index_key(field_deadlines_of(home), key, deadline_ms)
}

/// The database and the key of an entry in the index of field deadlines. `None` for any other internal key.
#[inline]
pub(super) fn split_field_deadline(place: &[u8]) -> Option<(u8, &[u8])> {
    let database = place.get(2)?.checked_sub(FIELD_DEADLINES)?;
    (database < DATABASES).then_some((database, place.get(DEADLINE_PREFIX_BYTES..)?))
}

fn index_key((prefix, _): Bounds, key: &[u8], deadline_ms: u64) -> InternalKey {
    let mut first = [0; DEADLINE_PREFIX_BYTES];
    first[..PREFIX_BYTES].copy_from_slice(&prefix);
    first[PREFIX_BYTES..].copy_from_slice(&deadline_ms.to_be_bytes());
    InternalKey::new(first, key)
}

/// The internal key of a range's [`Census`](super::Census).
pub fn census_key(range: u16) -> [u8; PREFIX_BYTES] {
    prefix(range, CENSUS)
}

/// The internal key of the note that a collection is garbage.
pub(super) fn garbage_key(home: Home, collection: u64) -> Vec<u8> {
    let first = prefix(home.range, GARBAGE);
    [&first[..], &[home.database], &collection.to_be_bytes()].concat()
}

/// The next node to sweep, from such a note.
pub fn split_garbage(key: &[u8], value: &[u8]) -> Option<NodeKey> {
    let (&[high, low, _, database], collection) = key.split_first_chunk()?;
    let range = u16::from_be_bytes([high, low]);
    Some(NodeKey {
        home: Home { range, database },
        collection: u64::from_be_bytes(collection.try_into().ok()?),
        node: u64::from_be_bytes(value.try_into().ok()?),
    })
}

/// Bounds of the keys of a database in a range.
pub fn keys_of(home: Home) -> Bounds {
    bounds(home.range, 2 * home.database)
}

/// Bounds of their deadlines.
pub fn deadlines_of(home: Home) -> Bounds {
    bounds(home.range, 2 * home.database + 1)
}

/// Bounds of the first deadlines of their fields.
pub fn field_deadlines_of(home: Home) -> Bounds {
    bounds(home.range, FIELD_DEADLINES + home.database)
}

/// Bounds of their nodes.
pub(super) fn nodes_of(home: Home) -> Bounds {
    bounds(home.range, NODES + home.database)
}

/// Whether an internal key is that of a node.
pub(super) fn is_node(place: &[u8]) -> bool {
    place.get(2).is_some_and(|&kind| kind >= NODES)
}

/// The internal key of the note that a key has to be pruned.
pub(super) fn pruning_key(home: Home, key: &[u8]) -> Vec<u8> {
    [&prefix(home.range, PRUNING)[..], &[home.database], key].concat()
}

/// Bounds of a range's notes of keys to prune. The database and the key follow the prefix.
pub fn pruning_of(range: u16) -> Bounds {
    bounds(range, PRUNING)
}

/// Bounds of a range's notes of garbage.
pub fn garbage_of(range: u16) -> Bounds {
    bounds(range, GARBAGE)
}

/// The first bytes of each range's keys, and the end of the last one's.
static STARTS: [[u8; 2]; RANGE_COUNT as usize + 1] = {
    let mut starts = [[0; 2]; RANGE_COUNT as usize + 1];
    let mut range = 0;
    while range <= RANGE_COUNT {
        starts[range as usize] = range.to_be_bytes();
        range += 1;
    }
    starts
};

/// The span of a range's keys and deadlines. Everything that belongs to no range comes after them.
pub fn span_of(range: u32) -> Span {
    match STARTS.get(range as usize..).unwrap_or_default() {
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

/// The deadline and the key in the internal key of a deadline.
pub fn split_deadline(place: &[u8]) -> Option<(u64, &[u8])> {
    let (prefix, key) = place.split_at_checked(DEADLINE_PREFIX_BYTES)?;
    let deadline = prefix[PREFIX_BYTES..].try_into().ok()?;
    Some((u64::from_be_bytes(deadline), key))
}

/// The kind of an internal key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InternalKeyKind {
    /// A key and its value.
    Key,
    /// A key's deadline.
    Deadline,
}

/// The kind of an internal key; `None` if it names no client's key.
pub fn internal_key_kind(place: &[u8]) -> Option<InternalKeyKind> {
    let &[high, low, kind] = place.first_chunk()?;
    let is_named = u16::from_be_bytes([high, low]) < RANGE_COUNT && kind < CENSUS;
    is_named.then_some(match kind % 2 {
        0 => InternalKeyKind::Key,
        _ => InternalKeyKind::Deadline,
    })
}

/// The database and the client's key, if the internal key is that of a key's record.
pub(crate) fn split_key(place: &[u8]) -> Option<(u8, &[u8])> {
    let (&[.., kind], key) = place.split_first_chunk::<PREFIX_BYTES>()?;
    (internal_key_kind(place)? == InternalKeyKind::Key).then_some((kind / 2, key))
}
