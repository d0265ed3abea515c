//! The record: one version of one key, which all layers exchange.

/// The maximum key length. Keys are held in memory and in every index.
pub const MAX_KEY_BYTES: usize = 64 * 1024 - 1;

/// The maximum value length, which is the same as in Redis.
pub const MAX_VALUE_BYTES: usize = 512 * 1024 * 1024;

/// The largest sequence number: 56 bits, so that it shares a word with the kind.
pub const MAX_SEQ: u64 = (1 << 56) - 1;

/// A type tag that the store's host assigns to a value. The store persists the tag without interpreting it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ValueType(u8);

impl ValueType {
    /// Plain bytes, the type of every value in an untyped store.
    pub const BYTES: Self = Self(0);

    /// Returns the type with this tag, or `None` if the tag exceeds 15.
    pub const fn new(number: u8) -> Option<Self> {
        match number {
            0..=15 => Some(Self(number)),
            _ => None,
        }
    }

    /// Returns the numeric tag.
    pub const fn number(self) -> u8 {
        self.0
    }
}

/// The kind of a record: a tombstone, an inline value or a separated value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    /// A tombstone.
    Delete,
    /// The value is stored inline.
    Put(ValueType),
    /// The value is in a values file, and the record holds a reference to it.
    PutSeparated(ValueType),
}

impl Kind {
    /// An inline value of plain bytes.
    pub const PUT: Self = Self::Put(ValueType::BYTES);

    /// The value's type; `None` for a tombstone.
    pub fn value_type(self) -> Option<ValueType> {
        match self {
            Self::Delete => None,
            Self::Put(value_type) | Self::PutSeparated(value_type) => Some(value_type),
        }
    }

    /// Whether the value is in a values file.
    pub fn is_separated(self) -> bool {
        matches!(self, Self::PutSeparated(_))
    }

    /// Encodes the kind in six bits: the variant in the lower two, and the value's type in the upper four.
    pub fn to_u8(self) -> u8 {
        match self {
            Self::Delete => 0,
            Self::Put(value_type) => 1 | value_type.0 << 2,
            Self::PutSeparated(value_type) => 2 | value_type.0 << 2,
        }
    }

    /// Decodes the result of [`Self::to_u8`]. Returns `None` for an invalid byte.
    #[inline]
    pub fn from_u8(byte: u8) -> Option<Self> {
        let value_type = ValueType::new(byte >> 2)?;
        match byte & 0b11 {
            0 if value_type == ValueType::BYTES => Some(Self::Delete),
            1 => Some(Self::Put(value_type)),
            2 => Some(Self::PutSeparated(value_type)),
            _ => None,
        }
    }
}

/// A borrowed version of one key.
///
/// Records order by key ascending, then by sequence number **descending**: the newest version of a key
/// comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// The key.
    pub key: &'a [u8],
    /// The sequence number of the write; at most [`MAX_SEQ`].
    pub seq: u64,
    /// The kind of this version.
    pub kind: Kind,
    /// The expiry time in milliseconds since the Unix epoch; 0 for none.
    pub deadline_ms: u64,
    /// The value, a reference to it, or empty, depending on `kind`.
    pub value: &'a [u8],
}

impl<'a> Record<'a> {
    /// Creates a record of plain bytes that never expires.
    #[inline]
    pub(crate) fn put(key: &'a [u8], seq: u64, value: &'a [u8]) -> Self {
        Self {
            key,
            seq,
            kind: Kind::PUT,
            deadline_ms: 0,
            value,
        }
    }

    /// Returns the record's sort key.
    pub fn sort_key(&self) -> (&[u8], std::cmp::Reverse<u64>) {
        (self.key, std::cmp::Reverse(self.seq))
    }

    /// Whether the record is neither a tombstone nor expired at `now_ms`.
    pub fn is_alive(&self, now_ms: u64) -> bool {
        self.kind != Kind::Delete && (self.deadline_ms == 0 || self.deadline_ms > now_ms)
    }
}

/// A range tombstone. It hides every version with a smaller sequence number of the keys in `start..end`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RangeDelete {
    /// The inclusive lower bound.
    pub start: Box<[u8]>,
    /// The exclusive upper bound; `None` if unbounded.
    pub end: Option<Box<[u8]>>,
    /// The sequence number of the delete.
    pub seq: u64,
}

impl RangeDelete {
    #[cfg(test)]
    pub(crate) fn from_strs(start: &str, end: Option<&str>, seq: u64) -> Self {
        Self {
            start: start.as_bytes().into(),
            end: end.map(|end| end.as_bytes().into()),
            seq,
        }
    }

    /// Whether `key` is within the deleted range.
    pub fn covers(&self, key: &[u8]) -> bool {
        key >= &*self.start && self.end.as_ref().is_none_or(|end| key < &**end)
    }
}

/// Hashes a key, for both the hash table and the filters. The result is the same on every host.
#[inline]
pub fn hash_key(key: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(key)
}
