//! The types of values other than strings, and how each is laid out in a file.

use std::fmt;

use super::packed::Packing::{self, Intset, Listpack, Ziplist, Zipmap};
use super::version::Dialect;

/// The type of a value that is no string. Displayed by the name that Redis's TYPE answers.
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
    /// A hash by paths.
    PathHash,
    /// A module's own type, by the nine characters of its name.
    Module([u8; 9]),
}

impl ValueKind {
    /// Whether Trilith holds values of this type.
    pub(super) fn is_held(self) -> bool {
        matches!(
            self,
            Self::List | Self::Set | Self::SortedSet | Self::Hash | Self::Stream
        )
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

/// What follows the key of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    /// One string that holds all elements.
    Packed(Packing),
    /// A listpack with a deadline behind each element; eight bytes (the earliest deadline) before it if so.
    PackedWithDeadlines { earliest_first: bool },
    /// A listpack with the number of a template, and a value for each of its fields.
    PackedByTemplate,
    /// A number, then one string.
    Numbered,
    /// A count, and so many times this many strings.
    Strings(u64),
    /// A count, and so many ziplists.
    Ziplists,
    /// A count, and so many times a string and a number as text.
    ScoresAsText,
    /// A count, and so many times a string and eight bytes.
    Scores,
    /// A count, and so many times a number and a string.
    Nodes,
    /// A count, and so many times a number and two strings; eight bytes before the count if so.
    FieldsWithDeadlines { earliest_first: bool },
    /// Eight bytes, a count, and so many times a number and a string.
    MembersWithDeadlines,
    /// A count, and so many times two strings and eight bytes.
    FieldsAndDeadlines,
    /// A count, and so many times a string and a hash.
    Hashes,
    /// The number of a template, and a string for each of its fields. The reader takes the number, and fills
    /// these in.
    ByTemplate { template: u64, fields: u64 },
    /// A sparse array.
    Array,
    /// A stream, as the first to the fifth version of that type has it.
    Stream(u8),
    /// Data of a module, in parts that begin with their type.
    Module,
    /// Two numbers, then the same.
    ModuleAux,
    /// So many times four bytes and the same.
    KeyMeta(u64),
    /// Two strings, a number, a string if that is not 0, and a string.
    OldFunctions,
    /// A string, a count, and so many times two numbers.
    SlotImport,
}

impl Layout {
    /// Whether the earliest deadline of an element stands first, in eight bytes.
    pub(super) fn begins_with_deadline(self) -> bool {
        match self {
            Self::PackedWithDeadlines { earliest_first }
            | Self::FieldsWithDeadlines { earliest_first } => earliest_first,
            other => other == Self::MembersWithDeadlines,
        }
    }
}

/// The type with this number in the file; `None` if no known version has it. Type 0, strings, is not among them; nor is
/// 6, the first format of modules ([`SEALED`]).
pub(super) fn layout_of(number: u8, dialect: Dialect) -> Option<(ValueKind, Layout)> {
    use Layout::{Module, Nodes, Packed, Scores, ScoresAsText, Stream, Strings};
    use ValueKind::{Hash, List, Set, SortedSet};
    Some(match number {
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
        18 => (List, Nodes),
        19 => (ValueKind::Stream, Stream(2)),
        20 => (Set, Packed(Listpack)),
        21 => (ValueKind::Stream, Stream(3)),
        _ => {
            return match dialect {
                Dialect::Redis => layout_of_redis(number),
                Dialect::Valkey => layout_of_valkey(number),
            };
        }
    })
}

/// The types that Redis has had since version 12. Hashes of the types 29 and 31 are in no file, only in DUMP's replies.
fn layout_of_redis(number: u8) -> Option<(ValueKind, Layout)> {
    use Layout::{FieldsWithDeadlines, PackedWithDeadlines, Stream};
    use ValueKind::{Hash, Set};
    let fields = |earliest_first| FieldsWithDeadlines { earliest_first };
    let packed = |earliest_first| PackedWithDeadlines { earliest_first };
    Some(match number {
        22 => (Hash, fields(false)),
        23 => (Hash, packed(false)),
        24 => (Hash, fields(true)),
        25 => (Hash, packed(true)),
        26 => (ValueKind::Stream, Stream(4)),
        27 => (ValueKind::Stream, Stream(5)),
        28 => (ValueKind::Array, Layout::Array),
        30 => (Hash, Layout::PackedByTemplate),
        32 => (
            Hash,
            Layout::ByTemplate {
                template: 0,
                fields: 0,
            },
        ),
        33 => (ValueKind::Bitmap, Layout::Numbered),
        34 => (Set, packed(true)),
        35 => (Set, Layout::MembersWithDeadlines),
        _ => return None,
    })
}

/// The types that Valkey has had since version 80.
fn layout_of_valkey(number: u8) -> Option<(ValueKind, Layout)> {
    Some(match number {
        22 => (ValueKind::Hash, Layout::FieldsAndDeadlines),
        23 => (ValueKind::PathHash, Layout::Hashes),
        _ => return None,
    })
}

/// The type of a module's value in Redis 4's release candidates: only the module itself can tell where it ends.
pub(super) const SEALED: u8 = 6;

/// The name in a module type's number: nine characters of six bits each, above ten bits for its version.
pub(super) fn module_name(number: u64) -> [u8; 9] {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    std::array::from_fn(|i| {
        let bits = number >> (10 + 6 * (8 - i));
        LETTERS[(bits & 0x3f) as usize]
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_modules_type_has_its_name_in_its_number() {
        assert_eq!(module_name(0), *b"AAAAAAAAA");
        assert_eq!(module_name(u64::MAX), *b"_________");
        // ReJSON-RL, version 3.
        let mut number = 0u64;
        for letter in [17, 30, 9, 18, 14, 13, 62, 17, 11] {
            number = number << 6 | letter;
        }
        let kind = ValueKind::Module(module_name(number << 10 | 3));
        assert_eq!(kind.to_string(), "ReJSON-RL");
    }

    #[test]
    fn types_have_the_names_that_their_servers_give_them() {
        let name = |number, dialect| layout_of(number, dialect).map(|(kind, _)| kind.to_string());
        for dialect in [Dialect::Redis, Dialect::Valkey] {
            let names = [1u8, 2, 3, 4, 21].map(|number| name(number, dialect).unwrap());
            assert_eq!(names, ["list", "set", "zset", "hash", "stream"]);
            for unknown in [0, 6, 8, 36, 242, 255] {
                assert_eq!(name(unknown, dialect), None);
            }
        }
        // The same number is not the same type.
        assert_eq!(name(23, Dialect::Redis).unwrap(), "hash");
        assert_eq!(name(23, Dialect::Valkey).unwrap(), "pathhash");
        assert_eq!(name(27, Dialect::Valkey), None);
    }
}
