//! Checks the payload of a RESTORE when it is parsed. No quota applies yet, so little of the value may be in memory.

use bytes::Bytes;

use crate::archive::rdb::{Dumped, DumpedPieces, NotRestored, ValueKind, read_dump};
use crate::collection::{Page, Type};

/// The memory that one element may take during the check, beyond the length of the payload.
const MAX_ELEMENT_GROWTH_BYTES: usize = 1 << 20;

/// Adding a collection takes up to this many times the length of its payload, if none of that is compressed.
const EXPANSION: u64 = 16;

/// How large a payload's value is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extent {
    /// A string of this length that is read whole.
    String(usize),
    /// A string of this length that is read in parts.
    LongString(usize),
    /// A collection that takes about this much memory to add.
    Collection(u64),
    /// A collection with an element that is much larger than the payload. The check has stopped there.
    Unchecked,
}

/// The type and the size of a payload's value.
pub(super) fn check(payload: &Bytes) -> Result<(Type, Extent), NotRestored> {
    let pieces = match read_dump(payload)? {
        Dumped::String(string) => return Ok((Type::String, Extent::String(string.len()))),
        Dumped::LongString(mut string) => {
            let len = string.left();
            while string.next_part()?.is_some() {}
            return Ok((Type::String, Extent::LongString(len)));
        }
        Dumped::Collection(pieces) => pieces,
    };
    let of = match pieces.kind() {
        ValueKind::List => Type::List,
        ValueKind::Set => Type::Set,
        ValueKind::SortedSet => Type::SortedSet,
        ValueKind::Hash => Type::Hash,
        ValueKind::Stream => Type::Stream,
        other => return Err(NotRestored::Other(other)),
    };
    match measure(pieces.with_max_element_bytes(payload.len() + MAX_ELEMENT_GROWTH_BYTES)) {
        Ok(bytes) => Ok((
            of,
            Extent::Collection(bytes.max(payload.len() as u64 * EXPANSION)),
        )),
        Err(NotRestored::LargeElement) => Ok((of, Extent::Unchecked)),
        Err(why) => Err(why),
    }
}

/// Decodes all pieces, and returns the sum of their costs.
pub(super) fn measure(mut pieces: DumpedPieces) -> Result<u64, NotRestored> {
    let mut bytes = 0;
    while let Some(piece) = pieces.next_piece()? {
        bytes += Page::Elements(piece).cost();
    }
    // Only a stream may be empty, and it has a piece for its counters.
    (bytes > 0).then_some(bytes).ok_or(NotRestored::Nonsense)
}
