//! Table properties: statistics stored in each table, so that the levels, compaction and expiry need not read its data.
//!
//! ```text
//! properties = varints: entries, deletes, separated values, range deletes, entries with a deadline,
//!                smallest deadline_ms, largest deadline_ms, smallest seq, largest seq,
//!                key bytes, value bytes, data blocks, data bytes, filter bytes, index bytes,
//!                created_ms
//!            | smallest key: length varint, bytes | largest key: length varint, bytes
//!            | creator: length varint, UTF-8
//!            | number of values files varint | (file id varint, bytes varint, count varint) (each)
//! ```
//!
//! Counts are of entries (versions) and exclude range deletes. The deadline bounds cover only entries with a deadline, and
//! are 0 if there are none. Key and value bytes are uncompressed; data, filter and index bytes are as stored, including
//! trailers. The sequence number bounds include range deletes, but the key bounds do not.

use super::FormatError;
use crate::codec::{Decoder, put_bytes, put_varint};
use crate::lsm::values::ValueRef;
use crate::record::{Kind, RangeDelete, Record};
use crate::sorted::SortedMap;

/// Totals of a table's references to one values file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValueRefTotals {
    /// The values file's id.
    pub file: u64,
    /// The total stored size of the referenced values.
    pub bytes: u64,
    /// Number of references.
    pub count: u64,
}

/// Statistics about a table's contents, stored in the table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Properties {
    /// The number of entries: all versions of all keys, including tombstones.
    pub entries: u64,
    /// The number of tombstones.
    pub deletes: u64,
    /// The number of entries whose value is in a values file.
    pub separated_values: u64,
    /// The number of range deletes.
    pub range_deletes: u64,
    /// The number of entries that have a deadline.
    pub with_deadline: u64,
    /// The earliest deadline of any entry; 0 if none has one.
    pub smallest_deadline_ms: u64,
    /// The latest deadline of any entry; 0 if none has one.
    pub largest_deadline_ms: u64,
    /// The smallest sequence number, range deletes included.
    pub smallest_seq: u64,
    /// The largest sequence number, range deletes included.
    pub largest_seq: u64,
    /// Bytes of all keys, uncompressed.
    pub key_bytes: u64,
    /// Bytes of all values (for separated values, of their references), uncompressed.
    pub value_bytes: u64,
    /// Number of data blocks.
    pub data_blocks: u64,
    /// Bytes of the data blocks, as stored.
    pub data_bytes: u64,
    /// Bytes of the filter, as stored.
    pub filter_bytes: u64,
    /// Bytes of both levels of the index, as stored.
    pub index_bytes: u64,
    /// The wall-clock time at which the table was created.
    pub created_ms: u64,
    /// The first key of the entries; empty if there are none.
    pub smallest_key: Box<[u8]>,
    /// The last key of the entries; empty if there are none.
    pub largest_key: Box<[u8]>,
    /// A human-readable origin, such as "flush" or "compaction to level 3".
    pub creator: Box<str>,
    /// The values files that entries reference, sorted by file id.
    pub values_files: Vec<ValueRefTotals>,
}

impl Properties {
    const NUMERIC_FIELDS: usize = 16;

    fn numeric_fields(&mut self) -> [&mut u64; Self::NUMERIC_FIELDS] {
        [
            &mut self.entries,
            &mut self.deletes,
            &mut self.separated_values,
            &mut self.range_deletes,
            &mut self.with_deadline,
            &mut self.smallest_deadline_ms,
            &mut self.largest_deadline_ms,
            &mut self.smallest_seq,
            &mut self.largest_seq,
            &mut self.key_bytes,
            &mut self.value_bytes,
            &mut self.data_blocks,
            &mut self.data_bytes,
            &mut self.filter_bytes,
            &mut self.index_bytes,
            &mut self.created_ms,
        ]
    }

    pub(crate) fn encode(&mut self) -> Vec<u8> {
        let mut out = Vec::new();
        for number in self.numeric_fields() {
            put_varint(&mut out, *number);
        }
        put_bytes(&mut out, &self.smallest_key);
        put_bytes(&mut out, &self.largest_key);
        put_bytes(&mut out, self.creator.as_bytes());
        put_varint(&mut out, self.values_files.len() as u64);
        for file in &self.values_files {
            put_varint(&mut out, file.file);
            put_varint(&mut out, file.bytes);
            put_varint(&mut out, file.count);
        }
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, FormatError> {
        Self::try_decode(bytes).ok_or(FormatError("malformed properties"))
    }

    fn try_decode(bytes: &[u8]) -> Option<Self> {
        let mut decoder = Decoder::new(bytes);
        let mut properties = Self::default();
        for number in properties.numeric_fields() {
            *number = decoder.varint()?;
        }
        properties.smallest_key = decoder.bytes()?.into();
        properties.largest_key = decoder.bytes()?.into();
        properties.creator = std::str::from_utf8(decoder.bytes()?).ok()?.into();
        let files = usize::try_from(decoder.varint()?).ok()?;
        if files > decoder.rest().len() / 3 {
            return None;
        }
        for _ in 0..files {
            let (file, bytes, count) = (decoder.varint()?, decoder.varint()?, decoder.varint()?);
            let totals = ValueRefTotals { file, bytes, count };
            properties.values_files.push(totals);
        }
        decoder.is_empty().then_some(properties)
    }
}

/// The smallest key range that contains all of a table's range deletes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeDeleteSpan {
    /// The first key covered.
    pub start: Box<[u8]>,
    /// The exclusive upper bound; `None` if any range delete is unbounded.
    pub end: Option<Box<[u8]>>,
}

impl RangeDeleteSpan {
    /// Returns the span of `deletes`, or `None` if the slice is empty.
    pub fn of(deletes: &[RangeDelete]) -> Option<Self> {
        let start = deletes.iter().map(|delete| &delete.start).min()?.clone();
        // An unbounded end is greater than any key.
        let end = if deletes.iter().any(|delete| delete.end.is_none()) {
            None
        } else {
            deletes.iter().filter_map(|delete| delete.end.clone()).max()
        };
        Some(Self { start, end })
    }
}

/// Accumulates a table's properties entry by entry.
#[derive(Default)]
pub(crate) struct PropertiesBuilder {
    pub(crate) properties: Properties,
    values_files: SortedMap<u64, (u64, u64)>,
}

impl PropertiesBuilder {
    /// Adds an entry to the statistics. Fails if its value reference is malformed.
    #[inline]
    pub(crate) fn add(&mut self, record: &Record<'_>) -> Result<(), FormatError> {
        if record.kind.is_separated() {
            let reference = ValueRef::decode(record.value)?;
            let (bytes, count) = self.values_files.entry(reference.file).or_default();
            *bytes = bytes.saturating_add(reference.stored_len);
            *count += 1;
        }
        self.track_seq(record.seq);
        let properties = &mut self.properties;
        properties.entries += 1;
        properties.deletes += u64::from(record.kind == Kind::Delete);
        properties.separated_values += u64::from(record.kind.is_separated());
        properties.key_bytes += record.key.len() as u64;
        properties.value_bytes += record.value.len() as u64;
        if record.deadline_ms != 0 {
            if properties.with_deadline == 0 {
                properties.smallest_deadline_ms = record.deadline_ms;
            }
            properties.with_deadline += 1;
            properties.smallest_deadline_ms =
                properties.smallest_deadline_ms.min(record.deadline_ms);
            properties.largest_deadline_ms = properties.largest_deadline_ms.max(record.deadline_ms);
        }
        Ok(())
    }

    pub(crate) fn add_range_delete(&mut self, delete: &RangeDelete) {
        self.track_seq(delete.seq);
        self.properties.range_deletes += 1;
    }

    #[inline]
    fn track_seq(&mut self, seq: u64) {
        let properties = &mut self.properties;
        if properties.entries + properties.range_deletes == 0 {
            properties.smallest_seq = seq;
        }
        properties.smallest_seq = properties.smallest_seq.min(seq);
        properties.largest_seq = properties.largest_seq.max(seq);
    }

    pub(crate) fn finish(mut self) -> Properties {
        let totals = self.values_files.into_iter();
        self.properties.values_files = totals
            .map(|(file, (bytes, count))| ValueRefTotals { file, bytes, count })
            .collect();
        self.properties
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_round_trip_and_truncation_is_rejected() {
        let mut properties = Properties {
            smallest_key: b"a".as_slice().into(),
            creator: "flush".into(),
            values_files: vec![ValueRefTotals {
                file: 9,
                bytes: 1 << 40,
                count: 3,
            }],
            ..Properties::default()
        };
        for (i, number) in properties.numeric_fields().into_iter().enumerate() {
            *number = 1 << (4 * i);
        }
        let bytes = properties.encode();
        assert_eq!(Properties::decode(&bytes).unwrap(), properties);
        for len in 0..bytes.len() {
            assert!(Properties::decode(&bytes[..len]).is_err());
        }
    }

    #[test]
    fn the_span_covers_all_range_deletes() {
        let delete = |start, end| RangeDelete::from_strs(start, end, 1);
        assert_eq!(RangeDeleteSpan::of(&[]), None);
        let span = RangeDeleteSpan::of(&[delete("c", Some("d")), delete("b", Some("x"))]).unwrap();
        assert_eq!(&*span.start, b"b");
        assert_eq!(span.end.as_deref(), Some(&b"x"[..]));
        let span = RangeDeleteSpan::of(&[delete("c", Some("d")), delete("a", None)]).unwrap();
        assert_eq!(span.end, None);
    }
}
