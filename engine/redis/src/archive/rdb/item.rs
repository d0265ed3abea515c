//! The items that a reader returns.

use super::{Sizes, ValueKind};

/// An item of a file, in the file's order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item<'a> {
    /// A field about the file.
    Aux {
        /// Its name.
        name: &'a [u8],
        /// Its value.
        value: &'a [u8],
    },
    /// The items that follow belong to this database.
    Select(u64),
    /// How many keys follow in this database.
    Sizes(Sizes),
    /// A string.
    Entry {
        /// Where it begins in the file.
        offset: u64,
        /// The database that it is in.
        database: u64,
        /// Its key.
        key: &'a [u8],
        /// Its value.
        value: &'a [u8],
        /// When it expires, in milliseconds since 1970; 0 is never. It may have passed.
        deadline_ms: u64,
    },
    /// A string that is too long to be returned whole. [`Reader::next_part`](super::Reader::next_part) reads its
    /// bytes; otherwise the next call checks and skips them.
    LongString {
        /// Where it begins in the file.
        offset: u64,
        /// The database that it is in.
        database: u64,
        /// Its key.
        key: &'a [u8],
        /// When it expires, in milliseconds since 1970; 0 is never. It may have passed.
        deadline_ms: u64,
    },
    /// A list, a set, a sorted set, a hash or a stream. [`Reader::pieces`](super::Reader::pieces) reads its elements;
    /// otherwise the next call skips them.
    Collection {
        /// Where it begins in the file.
        offset: u64,
        /// The database that it is in.
        database: u64,
        /// Its key.
        key: &'a [u8],
        /// When it expires, in milliseconds since 1970; 0 is never. It may have passed.
        deadline_ms: u64,
        /// Its type.
        kind: ValueKind,
    },
    /// A value of a type that Trilith does not hold. The next call skips it.
    Unsupported {
        /// Where it begins in the file.
        offset: u64,
        /// The database that it is in.
        database: u64,
        /// Its key.
        key: &'a [u8],
        /// Its type.
        kind: ValueKind,
    },
    /// A library of functions.
    Library {
        /// Its code, whose first line has its name.
        code: &'a [u8],
    },
    /// A library of functions as Redis 7.0's release candidates wrote it, skipped.
    Functions {
        /// Where it begins in the file.
        offset: u64,
    },
    /// A module's own data, skipped.
    Module {
        /// Where it begins in the file.
        offset: u64,
        /// The nine characters of the module type's name.
        name: [u8; 9],
    },
    /// Something else that is not a key, skipped.
    Other {
        /// Where it begins in the file.
        offset: u64,
        /// What it is, in words.
        what: &'static str,
    },
}

/// How a file ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ending {
    /// Where the file ends. An object may go on behind it: an old AOF begins with an RDB file.
    pub offset: u64,
    /// Whether it had a checksum, and that was right. Redis writes none when told so, nor before version 5.
    pub checked: bool,
}
