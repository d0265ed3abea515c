//! Redis's value types, and their type codes in the store.

use trilith_store::record::ValueType;
use trilith_store::{Error, ErrorKind};

/// The Redis type of a key's value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Type {
    /// A byte string.
    #[default]
    String,
    /// A sequence of elements.
    List,
    /// A set of unique members.
    Set,
    /// Unique members ordered by score.
    SortedSet,
    /// A map from fields to values.
    Hash,
    /// Entries ordered by ID.
    Stream,
}

impl Type {
    /// All types, in the order of their type codes.
    pub const ALL: [Self; 6] = [
        Self::String,
        Self::List,
        Self::Set,
        Self::SortedSet,
        Self::Hash,
        Self::Stream,
    ];

    /// The type code bit that marks the header of a large collection.
    const LARGE: u8 = 1 << 3;

    /// The type code of a hash whose fields have deadlines. A write must read such a record before replacing it.
    const EXPIRING_HASH: u8 = 6;

    /// The name that TYPE replies with.
    pub fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::List => "list",
            Self::Set => "set",
            Self::SortedSet => "zset",
            Self::Hash => "hash",
            Self::Stream => "stream",
        }
    }

    /// Decodes a type code into the type, and whether the record is the header of a large collection.
    ///
    /// # Errors
    /// `Newer` if this version does not support the type code.
    #[inline]
    pub fn decode(stored: ValueType) -> trilith_store::Result<(Self, bool)> {
        let number = stored.number();
        let is_large = number & Self::LARGE != 0;
        match Self::ALL.get(usize::from(number & !Self::LARGE)) {
            Some(&kind) => Ok((kind, is_large)),
            None if Self::has_field_deadlines(stored) => Ok((Self::Hash, is_large)),
            _ => {
                let detail = format!("unknown value type {number}");
                Err(Error::new(ErrorKind::Newer, "reading a value", detail))
            }
        }
    }

    /// Whether a type code denotes a hash whose fields have deadlines.
    #[inline]
    pub fn has_field_deadlines(stored: ValueType) -> bool {
        stored.number() & !Self::LARGE == Self::EXPIRING_HASH
    }

    /// The type code of a hash whose fields have deadlines.
    pub fn expiring_hash(is_large: bool) -> ValueType {
        Self::value_type(Self::EXPIRING_HASH, is_large)
    }

    /// Encodes the type as the store's type code.
    #[inline]
    pub fn encode(self, is_large: bool) -> ValueType {
        Self::value_type(self as u8, is_large)
    }

    #[inline]
    fn value_type(number: u8, is_large: bool) -> ValueType {
        let large = if is_large { Self::LARGE } else { 0 };
        ValueType::new(number | large).unwrap_or_default()
    }
}
