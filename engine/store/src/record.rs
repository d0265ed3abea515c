//! The record: one version of one key, which all layers exchange.

/// The longest key, in bytes. Keys are held in memory and in every index.
pub const KEY_BYTES_MAX: usize = 64 * 1024 - 1;

/// The longest value, in bytes (Redis's own limit).
pub const VALUE_BYTES_MAX: usize = 512 * 1024 * 1024;

/// The largest sequence number: 56 bits, so that it shares a word with the kind.
pub const SEQ_MAX: u64 = (1 << 56) - 1;

/// What kind of value a key has, as the host of the store numbers it. The store keeps the number with the value, and
/// gives it no meaning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ValueType(u8);

impl ValueType {
    /// Plain bytes: what a store without types writes.
    pub const BYTES: Self = Self(0);

    /// The type with this number, which is at most 15.
    pub const fn new(number: u8) -> Option<Self> {
        match number {
            0..=15 => Some(Self(number)),
            _ => None,
        }
    }

    /// Its number.
    pub const fn number(self) -> u8 {
        self.0
    }
}

/// The kind of a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    /// The key is gone: a tombstone.
    Delete,
    /// The value follows.
    Put(ValueType),
    /// The value is separated: it lies in a file of its own, and a reference to it follows.
    PutSeparated(ValueType),
}

impl Kind {
    /// A value that is plain bytes.
    pub const PUT: Self = Self::Put(ValueType::BYTES);

    /// The value's type; `None` for a tombstone.
    pub fn value_type(self) -> Option<ValueType> {
        match self {
            Self::Delete => None,
            Self::Put(of) | Self::PutSeparated(of) => Some(of),
        }
    }

    /// Whether the value is separated.
    pub fn is_separated(self) -> bool {
        matches!(self, Self::PutSeparated(_))
    }

    /// The kind in six bits: the lower two say what follows, the others have the value's type.
    pub fn to_u8(self) -> u8 {
        match self {
            Self::Delete => 0,
            Self::Put(of) => 1 | of.0 << 2,
            Self::PutSeparated(of) => 2 | of.0 << 2,
        }
    }

    /// The kind with this number, if there is one.
    #[inline]
    pub fn from_u8(byte: u8) -> Option<Self> {
        let of = ValueType::new(byte >> 2)?;
        match byte & 0b11 {
            0 if of == ValueType::BYTES => Some(Self::Delete),
            1 => Some(Self::Put(of)),
            2 => Some(Self::PutSeparated(of)),
            _ => None,
        }
    }
}

/// One version of one key, borrowed from where it lies.
///
/// Records order by key ascending, then by sequence number **descending**: the newest version of a key
/// comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// The key.
    pub key: &'a [u8],
    /// The store's write counter when this was applied; at most [`SEQ_MAX`].
    pub seq: u64,
    /// The kind of this version.
    pub kind: Kind,
    /// When it expires, in milliseconds since the Unix epoch; 0 for never.
    pub deadline_ms: u64,
    /// The value, the reference to it, or nothing, by `kind`.
    pub value: &'a [u8],
}

impl Record<'_> {
    /// The position at which this record sorts.
    pub fn position(&self) -> (&[u8], std::cmp::Reverse<u64>) {
        (self.key, std::cmp::Reverse(self.seq))
    }

    /// Whether the key is there for a reader whose clock shows `now_ms`.
    pub fn is_alive(&self, now_ms: u64) -> bool {
        self.kind != Kind::Delete && (self.deadline_ms == 0 || self.deadline_ms > now_ms)
    }
}

/// A range of keys that was deleted at once: `start` included, `end` excluded (`None`: no end). It hides
/// every version of those keys with a smaller sequence number.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RangeDelete {
    /// First key deleted.
    pub start: Box<[u8]>,
    /// First key not deleted any more.
    pub end: Option<Box<[u8]>>,
    /// The store's write counter when this was applied.
    pub seq: u64,
}

impl RangeDelete {
    /// Whether the range holds `key`.
    pub fn covers(&self, key: &[u8]) -> bool {
        key >= &*self.start && self.end.as_ref().is_none_or(|end| key < &**end)
    }
}

/// The hash of a key: one for the hash table and the filters alike, the same on every host.
#[inline]
pub fn hash_key(key: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(key)
}
