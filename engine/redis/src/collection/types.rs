//! The types of values, and their numbers in the store.

use trilith_store::record::ValueType;
use trilith_store::{Error, ErrorKind};

/// What kind of value a key has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Type {
    /// Bytes.
    #[default]
    String,
    /// Elements by position.
    List,
    /// Members, each once.
    Set,
    /// Members in the order of their scores.
    SortedSet,
    /// Fields with their values.
    Hash,
    /// Entries in the order of their IDs.
    Stream,
}

impl Type {
    /// All of them, in the order of their numbers in the store.
    pub const ALL: [Self; 6] = [
        Self::String,
        Self::List,
        Self::Set,
        Self::SortedSet,
        Self::Hash,
        Self::Stream,
    ];

    /// The bit of a stored type that marks a header.
    const LARGE: u8 = 1 << 3;

    /// The stored type of a hash whose fields have deadlines. A write has to read such a record before it replaces it.
    const EXPIRING_HASH: u8 = 6;

    /// Its name, as TYPE answers it.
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

    /// The type of a record, and whether the record is the header of a large collection.
    ///
    /// # Errors
    /// `Newer`: this version does not know the type.
    #[inline]
    pub fn of(stored: ValueType) -> trilith_store::Result<(Self, bool)> {
        let number = stored.number();
        match Self::ALL.get(usize::from(number & !Self::LARGE)) {
            Some(&of) => Ok((of, number & Self::LARGE != 0)),
            None if Self::has_field_deadlines(stored) => {
                Ok((Self::Hash, number & Self::LARGE != 0))
            }
            _ => {
                let detail = format!("unknown value type {number}");
                Err(Error::new(ErrorKind::Newer, "reading a value", detail))
            }
        }
    }

    /// Whether a record is that of a hash whose fields have deadlines.
    #[inline]
    pub fn has_field_deadlines(stored: ValueType) -> bool {
        stored.number() & !Self::LARGE == Self::EXPIRING_HASH
    }

    /// How the store keeps a hash whose fields have deadlines.
    pub fn expiring_hash(is_large: bool) -> ValueType {
        Self::value_type(Self::EXPIRING_HASH, is_large)
    }

    /// How the store keeps it.
    #[inline]
    pub fn stored(self, is_large: bool) -> ValueType {
        Self::value_type(self as u8, is_large)
    }

    #[inline]
    fn value_type(number: u8, is_large: bool) -> ValueType {
        let large = if is_large { Self::LARGE } else { 0 };
        ValueType::new(number | large).unwrap_or_default()
    }
}
