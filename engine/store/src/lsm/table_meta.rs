//! Table metadata that is available without opening the table.

use std::ops::Bound;

use super::span::Span;
use crate::record::MAX_SEQ;
use crate::storage::Object;
use crate::{Error, Result};

/// A summary of the deadlines of a table's records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DeadlineStats {
    /// The number of records with a deadline.
    pub count: u64,
    /// The earliest deadline; 0 if there is none.
    pub min_ms: u64,
    /// The latest deadline; 0 if there is none.
    pub max_ms: u64,
}

impl DeadlineStats {
    /// Estimates the number of records expired at `now_ms`, assuming uniformly distributed deadlines.
    pub fn estimate_expired(&self, now_ms: u64) -> u64 {
        if self.count == 0 || now_ms < self.min_ms {
            return 0;
        }
        if now_ms >= self.max_ms {
            return self.count;
        }
        let estimate = u128::from(now_ms - self.min_ms) * u128::from(self.count)
            / u128::from(self.max_ms - self.min_ms);
        u64::try_from(estimate).unwrap_or(self.count)
    }
}

/// A table's references to one values file, as a byte total.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValuesFileRef {
    /// The file's object id.
    pub id: u64,
    /// The bytes in the file that the table's records reference.
    pub bytes: u64,
}

/// The id and size of a values file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValuesFile {
    /// The file's object id, from the same counter as table ids.
    pub id: u64,
    /// The total stored size of the file's values, counted like [`ValuesFileRef::bytes`].
    pub bytes: u64,
}

/// A table's size, key range and statistics, as stored in the manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableMeta {
    /// The table's object id.
    pub id: u64,
    /// The size of the table's file.
    pub bytes: u64,
    /// The lower key bound: the smallest record key or range delete start.
    pub smallest: Box<[u8]>,
    /// The upper key bound: the greater of the largest record key (inclusive) and the largest range delete end (exclusive
    /// or unbounded).
    pub largest: Bound<Box<[u8]>>,
    /// The smallest sequence number, including those of range deletes.
    pub smallest_seq: u64,
    /// The largest sequence number, including those of range deletes.
    pub largest_seq: u64,
    /// The number of records, including tombstones but not range deletes.
    pub entries: u64,
    /// The number of tombstones.
    pub deletes: u64,
    /// The number of range deletes.
    pub range_deletes: u64,
    /// A summary of the records' deadlines.
    pub deadlines: DeadlineStats,
    /// The values files that the table references, sorted by id.
    pub values: Vec<ValuesFileRef>,
}

impl TableMeta {
    /// Returns the key range that the table's records and range deletes cover.
    #[inline]
    pub fn span(&self) -> Span<'_> {
        Span {
            start: &self.smallest,
            end: self.largest.as_ref().map(|key| &**key),
        }
    }

    /// Checks that the fields are consistent with each other.
    pub(crate) fn check(&self) -> Result<()> {
        let detail = if self.span().is_empty() {
            "invalid key range"
        } else if self.smallest_seq > self.largest_seq || self.largest_seq > MAX_SEQ {
            "invalid sequence number range"
        } else if self.deletes > self.entries || self.deadlines.count > self.entries {
            "more tombstones or TTLs than records"
        } else if self.deadlines.min_ms > self.deadlines.max_ms {
            "invalid expiry time range"
        } else if self.entries == 0 && self.range_deletes == 0 {
            "empty SSTable"
        } else if self.values.windows(2).any(|pair| pair[0].id >= pair[1].id) {
            "values file references out of order"
        } else {
            return Ok(());
        };
        Err(Error::corrupt("checking SSTable metadata", detail).on(Object::Table(self.id)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expired_records_are_estimated() {
        let deadlines = DeadlineStats {
            count: 100,
            min_ms: 1000,
            max_ms: 2000,
        };
        assert_eq!(deadlines.estimate_expired(999), 0);
        assert_eq!(deadlines.estimate_expired(1500), 50);
        assert_eq!(deadlines.estimate_expired(2000), 100);
        assert_eq!(DeadlineStats::default().estimate_expired(5), 0);
    }
}
