//! The non-string value types and their on-disk layouts.

use std::fmt;

use super::packed::Packing::{self, Intset, Listpack, Ziplist, Zipmap};
use super::version::Dialect;

/// The type of a non-string value. Displays as the name that Redis's TYPE command returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ValueKind {
    /// A list.
    List,
    /// A set.
    Set,
    /// A sorted set.
    SortedSet,
    /// A hash.
    Hash,
    /// A stream.
    Stream,
    /// A sparse array.
    Array,
    /// A compressed bitmap.
    Bitmap,
    /// Valkey's path hash.
    PathHash,
    /// A module type, identified by its nine-character name.
    Module([u8; 9]),
}

impl ValueKind {
    pub(super) fn is_supported(self) -> bool {
        use ValueKind::{Hash, List, Set, SortedSet, Stream};
        matches!(self, List | Set | SortedSet | Hash | Stream)
    }
}

impl fmt::Display for ValueKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::List => "list",
            Self::Set => "set",
            Self::SortedSet => "zset",
            Self::Hash => "hash",
            Self::Stream => "stream",
            Self::Array => "array",
            Self::Bitmap => "bitmap",
            Self::PathHash => "pathhash",
            Self::Module(name) => return f.write_str(&String::from_utf8_lossy(name)),
        })
    }
}

/// The encoding of a value, which follows its key in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    /// One string that holds all elements.
    Packed(Packing),
    /// A listpack with a deadline after each element. With `has_min_expiry`, the earliest deadline (8 bytes) precedes it.
    PackedWithDeadlines { has_min_expiry: bool },
    /// A listpack with a template ID, then one value per template field.
    PackedByTemplate,
    /// A number, then a string.
    NumberAndString,
    /// A count, then that many groups of the given number of strings.
    Strings(u64),
    /// A count, then that many ziplists.
    Ziplists,
    /// A count, then that many pairs of member and score as text.
    ScoresAsText,
    /// A count, then that many pairs of member and 8-byte score.
    Scores,
    /// A count, then that many quicklist nodes, each a node type and a string.
    Quicklist,
    /// A count, then that many (deadline, field, value) triples. With `has_min_expiry`, the earliest deadline (8 bytes)
    /// precedes the count.
    FieldsWithDeadlines { has_min_expiry: bool },
    /// The earliest deadline (8 bytes), a count, then that many pairs of deadline and member.
    MembersWithDeadlines,
    /// Valkey: a count, then that many (field, value, 8-byte deadline) triples.
    ValkeyFields,
    /// A count, then that many pairs of string and hash.
    Hashes,
    /// A template ID, then one string per template field. The reader consumes the ID and fills in `template` and `fields`.
    ByTemplate { template: u64, fields: u64 },
    /// A sparse array.
    Array,
    /// A stream, in version 1 to 5 of the stream encoding.
    Stream(u8),
    /// Module data: a sequence of values, each preceded by its type.
    Module,
    /// Two numbers, then module data.
    ModuleAux,
    /// The given number of entries, each 4 bytes followed by module data.
    KeyMeta(u64),
    /// Two strings, a flag, a string if the flag is not 0, and a final string.
    LegacyFunctions,
    /// A string, a count, then that many pairs of numbers.
    SlotImport,
}

impl Layout {
    /// Whether the value starts with its earliest element deadline (8 bytes).
    pub(super) fn begins_with_deadline(self) -> bool {
        match self {
            Self::PackedWithDeadlines { has_min_expiry }
            | Self::FieldsWithDeadlines { has_min_expiry } => has_min_expiry,
            other => other == Self::MembersWithDeadlines,
        }
    }
}

/// Returns the value type and layout for an RDB type byte, or `None` if no known version defines it. Excludes type 0
/// (strings) and type 6, the first module format ([`LEGACY_MODULE_TYPE`]).
pub(super) fn layout_of(type_byte: u8, dialect: Dialect) -> Option<(ValueKind, Layout)> {
    use Layout::{Module, Packed, Quicklist, Scores, ScoresAsText, Stream, Strings};
    use ValueKind::{Hash, List, Set, SortedSet};
    Some(match type_byte {
        1 => (List, Strings(1)),
        2 => (Set, Strings(1)),
        3 => (SortedSet, ScoresAsText),
        4 => (Hash, Strings(2)),
        5 => (SortedSet, Scores),
        7 => (ValueKind::Module([0; 9]), Module),
        9 => (Hash, Packed(Zipmap)),
        10 => (List, Packed(Ziplist)),
        11 => (Set, Packed(Intset)),
        12 => (SortedSet, Packed(Ziplist)),
        13 => (Hash, Packed(Ziplist)),
        14 => (List, Layout::Ziplists),
        15 => (ValueKind::Stream, Stream(1)),
        16 => (Hash, Packed(Listpack)),
        17 => (SortedSet, Packed(Listpack)),
        18 => (List, Quicklist),
        19 => (ValueKind::Stream, Stream(2)),
        20 => (Set, Packed(Listpack)),
        21 => (ValueKind::Stream, Stream(3)),
        _ if dialect == Dialect::Valkey => return layout_of_valkey(type_byte),
        _ => return layout_of_redis(type_byte),
    })
}

/// The types that Redis added from version 12 on. Hash types 29 and 31 occur only in DUMP payloads, never in files.
fn layout_of_redis(type_byte: u8) -> Option<(ValueKind, Layout)> {
    use Layout::{FieldsWithDeadlines, PackedWithDeadlines, Stream};
    use ValueKind::{Hash, Set};
    let fields = |has_min_expiry| FieldsWithDeadlines { has_min_expiry };
    let packed = |has_min_expiry| PackedWithDeadlines { has_min_expiry };
    let by_template = |template, fields| Layout::ByTemplate { template, fields };
    Some(match type_byte {
        22 => (Hash, fields(false)),
        23 => (Hash, packed(false)),
        24 => (Hash, fields(true)),
        25 => (Hash, packed(true)),
        26 => (ValueKind::Stream, Stream(4)),
        27 => (ValueKind::Stream, Stream(5)),
        28 => (ValueKind::Array, Layout::Array),
        30 => (Hash, Layout::PackedByTemplate),
        32 => (Hash, by_template(0, 0)),
        33 => (ValueKind::Bitmap, Layout::NumberAndString),
        34 => (Set, packed(true)),
        35 => (Set, Layout::MembersWithDeadlines),
        _ => return None,
    })
}

/// The types that Valkey added from version 80 on.
fn layout_of_valkey(type_byte: u8) -> Option<(ValueKind, Layout)> {
    Some(match type_byte {
        22 => (ValueKind::Hash, Layout::ValkeyFields),
        23 => (ValueKind::PathHash, Layout::Hashes),
        _ => return None,
    })
}

/// The type byte of module values in Redis 4's release candidates. They cannot be skipped: only the module can determine
/// their length.
pub(super) const LEGACY_MODULE_TYPE: u8 = 6;

/// Decodes the name from a module type ID: nine 6-bit characters, above a 10-bit version.
pub(super) fn module_name(id: u64) -> [u8; 9] {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    std::array::from_fn(|i| {
        let bits = id >> (10 + 6 * (8 - i));
        LETTERS[(bits & 0x3f) as usize]
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn module_name_is_decoded_from_the_type_id() {
        assert_eq!(module_name(0), *b"AAAAAAAAA");
        assert_eq!(module_name(u64::MAX), *b"_________");
        // ReJSON-RL, version 3.
        let mut id = 0u64;
        for letter in [17, 30, 9, 18, 14, 13, 62, 17, 11] {
            id = id << 6 | letter;
        }
        let kind = ValueKind::Module(module_name(id << 10 | 3));
        assert_eq!(kind.to_string(), "ReJSON-RL");
    }

    #[test]
    fn type_names_match_redis_and_valkey() {
        let name =
            |type_byte, dialect| layout_of(type_byte, dialect).map(|(kind, _)| kind.to_string());
        for dialect in [Dialect::Redis, Dialect::Valkey] {
            let names = [1u8, 2, 3, 4, 21].map(|type_byte| name(type_byte, dialect).unwrap());
            assert_eq!(names, ["list", "set", "zset", "hash", "stream"]);
            for unknown in [0, 6, 8, 36, 242, 255] {
                assert_eq!(name(unknown, dialect), None);
            }
        }
        // A type byte can denote different types in the two dialects.
        assert_eq!(name(23, Dialect::Redis).unwrap(), "hash");
        assert_eq!(name(23, Dialect::Valkey).unwrap(), "pathhash");
        assert_eq!(name(27, Dialect::Valkey), None);
    }
}
