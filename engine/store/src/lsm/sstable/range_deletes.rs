//! The encoding of a table's range deletes.
//!
//! ```text
//! range deletes = count varint | range delete (each)
//! range delete  = start length varint | start | has end u8 (0 or 1) | [end length varint | end]
//!               | seq varint
//! ```

use super::FormatError;
use crate::codec::{Decoder, put_bytes, put_varint};
use crate::record::{MAX_KEY_BYTES, MAX_SEQ, RangeDelete};

/// The minimum encoded size of a range delete, used to validate the count.
const MIN_RANGE_DELETE_BYTES: usize = 3;

pub(crate) fn encode(range_deletes: &[RangeDelete]) -> Vec<u8> {
    let mut out = Vec::new();
    put_varint(&mut out, range_deletes.len() as u64);
    for delete in range_deletes {
        put_bytes(&mut out, &delete.start);
        out.push(u8::from(delete.end.is_some()));
        if let Some(end) = &delete.end {
            put_bytes(&mut out, end);
        }
        put_varint(&mut out, delete.seq);
    }
    out
}

pub(crate) fn decode(bytes: &[u8]) -> Result<Vec<RangeDelete>, FormatError> {
    try_decode(bytes).ok_or(FormatError("malformed range deletes"))
}

fn try_decode(bytes: &[u8]) -> Option<Vec<RangeDelete>> {
    let mut decoder = Decoder::new(bytes);
    let count = usize::try_from(decoder.varint()?).ok()?;
    if count > decoder.rest().len() / MIN_RANGE_DELETE_BYTES {
        return None;
    }
    let mut range_deletes = Vec::with_capacity(count);
    for _ in 0..count {
        let start = decoder.bytes()?.into();
        let end = match decoder.u8()? {
            0 => None,
            1 => Some(decoder.bytes()?.into()),
            _ => return None,
        };
        let delete = RangeDelete {
            start,
            end,
            seq: decoder.varint()?,
        };
        if !is_valid(&delete) {
            return None;
        }
        range_deletes.push(delete);
    }
    decoder.is_empty().then_some(range_deletes)
}

/// Whether a range delete is within the size limits and covers at least one key.
pub(crate) fn is_valid(delete: &RangeDelete) -> bool {
    let is_valid_end = |end: &[u8]| end.len() <= MAX_KEY_BYTES && *end > *delete.start;
    delete.seq <= MAX_SEQ
        && delete.start.len() <= MAX_KEY_BYTES
        && delete.end.as_deref().is_none_or(is_valid_end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_deletes_round_trip_and_truncation_is_rejected() {
        let range_deletes = vec![
            RangeDelete::from_strs("a", Some("b"), 300),
            RangeDelete::from_strs("", None, 1),
        ];
        let bytes = encode(&range_deletes);
        assert_eq!(decode(&bytes).unwrap(), range_deletes);
        for len in 0..bytes.len() {
            assert!(decode(&bytes[..len]).is_err());
        }
    }

    #[test]
    fn an_impossible_count_is_rejected_before_allocation() {
        let mut bytes = Vec::new();
        put_varint(&mut bytes, u64::MAX);
        assert!(decode(&bytes).is_err());
    }
}
