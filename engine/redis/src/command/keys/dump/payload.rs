//! Validates a RESTORE payload at parse time. No quota applies yet, so only a small part of the value may be held in
//! memory.

use bytes::Bytes;

use crate::archive::rdb::{DumpError, DumpedPieces, DumpedValue, ValueKind, read_dump};
use crate::collection::{Page, Type};

/// The memory that one element may use during validation, in addition to the payload's length.
const MAX_ELEMENT_GROWTH_BYTES: usize = 1 << 20;

/// Inserting a collection uses up to this multiple of its payload's length, if the payload is uncompressed.
const EXPANSION_FACTOR: u64 = 16;

/// The decoded size of a payload's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PayloadSize {
    /// A string of this length that is read whole.
    String(usize),
    /// A string of this length that is read in parts.
    LongString(usize),
    /// A collection, with the approximate memory needed to insert it.
    Collection(u64),
    /// A collection with an element that is much larger than the payload. Validation stopped at that element.
    Unchecked,
}

/// Validates a payload, and returns the type and size of its value.
pub(super) fn check(payload: &Bytes) -> Result<(Type, PayloadSize), DumpError> {
    let pieces = match read_dump(payload)? {
        DumpedValue::String(bytes) => return Ok((Type::String, PayloadSize::String(bytes.len()))),
        DumpedValue::LongString(mut string) => {
            let len = string.remaining();
            while string.next_part()?.is_some() {}
            return Ok((Type::String, PayloadSize::LongString(len)));
        }
        DumpedValue::Collection(pieces) => pieces,
    };
    let kind = match pieces.kind() {
        ValueKind::List => Type::List,
        ValueKind::Set => Type::Set,
        ValueKind::SortedSet => Type::SortedSet,
        ValueKind::Hash => Type::Hash,
        ValueKind::Stream => Type::Stream,
        other => return Err(DumpError::UnsupportedType(other)),
    };
    let pieces = pieces.with_max_element_bytes(payload.len() + MAX_ELEMENT_GROWTH_BYTES);
    let size = match measure(pieces) {
        Ok(bytes) => PayloadSize::Collection(bytes.max(payload.len() as u64 * EXPANSION_FACTOR)),
        Err(DumpError::ElementTooLarge) => PayloadSize::Unchecked,
        Err(error) => return Err(error),
    };
    Ok((kind, size))
}

/// Decodes all pieces, and returns the sum of their costs.
pub(super) fn measure(mut pieces: DumpedPieces) -> Result<u64, DumpError> {
    let mut bytes = 0;
    while let Some(piece) = pieces.next_piece()? {
        bytes += Page::Elements(piece).memory_cost();
    }
    // Only a stream may be empty, and it has a piece for its counters.
    (bytes > 0).then_some(bytes).ok_or(DumpError::BadFormat)
}
