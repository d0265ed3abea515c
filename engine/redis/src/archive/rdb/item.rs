//! The items that the RDB reader returns.

use super::{KeyCounts, ValueKind};

/// An item of an RDB file. Items are returned in file order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item<'a> {
    /// An auxiliary field with metadata about the file.
    Aux {
        /// The field's name, such as `redis-ver`.
        name: &'a [u8],
        /// The field's value.
        value: &'a [u8],
    },
    /// Selects the database of the following items.
    Select(u64),
    /// The declared key counts of the current database.
    KeyCounts(KeyCounts),
    /// A key with a string value.
    Entry {
        /// The item's offset in the file.
        offset: u64,
        /// The key's database number.
        database: u64,
        /// The key.
        key: &'a [u8],
        /// The decoded value.
        value: &'a [u8],
        /// The expiry time in Unix milliseconds, or 0 for none. May be in the past.
        deadline_ms: u64,
    },
    /// A key whose string value is too long to return whole. Read the value with
    /// [`Reader::next_part`](super::Reader::next_part); otherwise the reader validates and skips it when it advances.
    LongString {
        /// The item's offset in the file.
        offset: u64,
        /// The key's database number.
        database: u64,
        /// The key.
        key: &'a [u8],
        /// The expiry time in Unix milliseconds, or 0 for none. May be in the past.
        deadline_ms: u64,
    },
    /// A list, set, sorted set, hash or stream. Read its elements with [`Reader::pieces`](super::Reader::pieces); otherwise
    /// the reader skips them when it advances.
    Collection {
        /// The item's offset in the file.
        offset: u64,
        /// The key's database number.
        database: u64,
        /// The key.
        key: &'a [u8],
        /// The expiry time in Unix milliseconds, or 0 for none. May be in the past.
        deadline_ms: u64,
        /// The collection's type.
        kind: ValueKind,
    },
    /// A value of a type that Trilith does not support. The reader skips it when it advances.
    Unsupported {
        /// The item's offset in the file.
        offset: u64,
        /// The key's database number.
        database: u64,
        /// The key.
        key: &'a [u8],
        /// The value's type.
        kind: ValueKind,
    },
    /// A function library.
    Library {
        /// The source code, whose first line names the library.
        code: &'a [u8],
    },
    /// A function library in the format of Redis 7.0's release candidates. Its content is skipped.
    LegacyFunctions {
        /// The item's offset in the file.
        offset: u64,
    },
    /// A module's auxiliary data, which is skipped.
    Module {
        /// The item's offset in the file.
        offset: u64,
        /// The module type's nine-character name.
        name: [u8; 9],
    },
    /// Any other item that is not a key. Its content is skipped.
    Other {
        /// The item's offset in the file.
        offset: u64,
        /// A human-readable description of the item.
        description: &'static str,
    },
}

/// The end offset and checksum status of a fully read RDB file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileEnd {
    /// The offset at which the RDB data ends. More data may follow, as in an old AOF with an RDB preamble.
    pub offset: u64,
    /// Whether a checksum was present and verified. Redis writes none before version 5, or if checksums are disabled.
    pub has_checksum: bool,
}
